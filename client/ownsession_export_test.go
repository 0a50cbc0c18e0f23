package client

import (
	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/store"
)

// OwnSession returns the session of the calls that name none.
func (c *Client) OwnSession() *Session { return c.session.Load() }

// NeedOf returns the entry that an unordered call on the key would send.
func (c *Client) NeedOf(group store.GroupID, key string) store.Entry {
	own := c.session.Load().own
	own.mu.Lock()
	defer own.mu.Unlock()
	return own.needs.Of(group, []needs.Span{{From: key}}).Entry()
}
