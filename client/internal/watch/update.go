package watch

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// Update is a change, a progress notice, or the error that ends a watch. The subscribers of a feed share it, so
// only its caches are modified once it is in an inbox.
type Update struct {
	Group    store.GroupID
	Revision uint64
	Events   []store.Event // empty in a progress notice
	Entry    store.Entry
	Deps     store.Deps
	Token    []byte // replaces Entry and Deps if the client of a node serves the watch
	Err      error  // if set, no other field is

	allDeps bool   // see contract.Change
	since   string // ap: the position after the update, if the client of a node serves the watch
	rewound bool   // it only says that the next update of the group may not cover the previous one
	size    int    // of the events
	charged int64  // bytes in Options.Memory; only the updates of a stream have some

	observedBy atomic.Value           // the last Session that it was added to; watches often share one
	resume     atomic.Pointer[string] // caches resumeToken
}

// decodeUpdate returns the update in a message, or the error with which the node has ended the watch.
func decodeUpdate(group store.GroupID, r *kvpb.WatchResponse) (*Update, error) {
	c, err := protocol.FromChange(r)
	return &Update{
		Group: group, Revision: c.Revision, Events: c.Events, Entry: c.Entry, Deps: c.Deps, Token: r.GetToken(),
		allDeps: c.AllDeps, since: r.GetSince(), size: keyindex.Size(c.Events),
	}, err
}

func (u *Update) isNotice() bool { return len(u.Events) == 0 }

// withEvents returns a copy of a feed's update with other events, and without dependencies.
func (u *Update) withEvents(events []store.Event) *Update {
	return &Update{Group: u.Group, Revision: u.Revision, Events: events, Entry: u.Entry, size: keyindex.Size(events)}
}

// addTo adds the update to a session, unless another watch has just done so.
func (u *Update) addTo(cfg *Config, s Session) error {
	if u.observedBy.Load() == s {
		return nil
	}
	err := s.Observe(cfg.Router.Topology(), u)
	if err == nil {
		u.observedBy.Store(s)
	}
	return err
}

// resumeToken returns the position after the update for a watch of one ap group. The entry covers all that such
// a watch has passed, so the token is the same for all of them.
func (u *Update) resumeToken(cfg *Config) (string, error) {
	if cached := u.resume.Load(); cached != nil {
		return *cached, nil
	}
	token, err := resumeAfter(cfg, cfg.Client.NewSession(), u)
	if err == nil {
		u.resume.Store(&token)
	}
	return token, err
}

// CloneEvents returns a deep copy of the events, which the application may modify.
func (u *Update) CloneEvents() []store.Event {
	events := slices.Clone(u.Events)
	for i := range events {
		e := &events[i]
		e.Value, e.Values, e.Fields = bytes.Clone(e.Value), slices.Clone(e.Values), slices.Clone(e.Fields)
		if len(e.Values) == 1 {
			e.Values[0] = e.Value
			continue
		}
		for n, v := range e.Values {
			e.Values[n] = bytes.Clone(v)
		}
	}
	return events
}
