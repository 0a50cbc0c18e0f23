package client

// OwnSession returns the session of the calls that name none.
func (c *Client) OwnSession() *Session { return c.session.Load() }
