package frontends

import "context"

// ServeRedis does nothing, because a browser cannot listen. So the site does not load the Lua interpreter.
func (*Servers) ServeRedis(context.Context) error { return nil }
