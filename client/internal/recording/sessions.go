package recording

import "slices"

// Session is a session of a client. Values are equal if they stand for the same one.
type Session interface {
	Token() string
	// Imports returns how many tokens the session was resumed from or has joined.
	Imports() int
}

// chain is a sequence of calls in which each has seen all that had ended before it. It passes from one Session to
// another with its token, as it does from request to request in a cookie.
type chain struct {
	id      int
	forked  bool // see Call
	holder  Session
	imports int    // of the holder, at its last call
	calls   int    // in progress
	token   string // after the last call
}

// sessions assigns calls to chains. Chains with equal tokens have seen the same, so they are interchangeable.
type sessions struct {
	count int
	last  map[Session]*chain
	idle  map[string][]*chain // by token
	users map[string]int      // the session number of each end user
}

func newSessions() sessions {
	return sessions{last: map[Session]*chain{}, idle: map[string][]*chain{}, users: map[string]int{}}
}

// ofEndUser returns the session number for all calls of an end user.
func (ss *sessions) ofEndUser(name string) int {
	if ss.users[name] == 0 {
		ss.users[name] = ss.newChain(false).id
	}
	return ss.users[name]
}

// enter returns the chain of a call that begins.
func (ss *sessions) enter(s Session) *chain {
	c, imports, token := ss.last[s], s.Imports(), s.Token()
	switch idle := ss.idle[token]; {
	case c == nil && imports == 0:
		c = ss.newChain(false)
	case c != nil && c.holder == s && (c.imports == imports || c.token == token):
	case len(idle) > 0:
		c = idle[len(idle)-1]
	default:
		c = ss.newChain(token != "")
	}
	if ss.idle[c.token] = slices.DeleteFunc(ss.idle[c.token], func(other *chain) bool { return other == c }); len(ss.idle[c.token]) == 0 {
		delete(ss.idle, c.token)
	}
	ss.hold(c, s)
	return c
}

func (ss *sessions) newChain(forked bool) *chain {
	ss.count++
	return &chain{id: ss.count, forked: forked}
}

func (ss *sessions) hold(c *chain, s Session) {
	ss.last[s], c.holder, c.imports = c, s, s.Imports()
	c.calls++
}

// leave ends a call of the chain.
func (ss *sessions) leave(c *chain, s Session) {
	c.token = s.Token()
	if c.calls--; c.calls == 0 && c.token != "" {
		ss.idle[c.token] = append(ss.idle[c.token], c)
	}
}

// restart gives the session a chain without a past.
func (ss *sessions) restart(s Session) {
	c := ss.newChain(false)
	ss.hold(c, s)
	ss.leave(c, s)
}
