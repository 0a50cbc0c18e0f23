package storetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// maxViews is the number of old states that the model keeps for the next pages of scans.
const maxViews = 100

// view is the state that a page was read from, with the ID of its query.
type view struct {
	state *state
	of    string
}

func (m *model) Read(ctx context.Context, q store.Query) (store.Page, error) {
	if err := contract.CheckQuery(q); err != nil {
		return store.Page{}, err
	}
	level := q.Level.Or(m.mode)
	if m.mode == store.AP {
		if level == store.Strong || level == store.Quorum && q.Scan() {
			return store.Page{}, refusal(store.LevelUnsupported, "the model of an ap keyspace has no strong reads and no quorum scans", "causal")
		}
		if q.Leases {
			return store.Page{}, refusal(store.Unsupported, "the model of an ap keyspace has no leases", "a cp keyspace")
		}
	}
	if level == store.Eventual {
		q.After = nil
	}
	if err := m.lockAfter(ctx, q.After); err != nil {
		return store.Page{}, err
	}
	defer m.mu.Unlock()
	page, err := m.page(q)
	if err != nil {
		return store.Page{}, err
	}
	page.Proof = m.proof(level)
	return page, nil
}

// page reads from the current state, or from that of an earlier page.
func (m *model) page(q store.Query) (store.Page, error) {
	s, names, err := m.selectNames(q)
	if err != nil {
		return store.Page{}, err
	}
	page := store.Page{Entry: entry(s.number), Deps: s.deps.Encode()}
	if m.mode == store.CP {
		page.Revision = s.number
	}
	switch {
	case q.Count:
		if step := int(q.CountStep); step > 0 && len(names) > step {
			names = names[:step]
			page.Next = m.saveView(s, q, names[step-1])
		}
		page.Count = uint64(len(names))
		return page, nil
	case q.Scan() && len(names) > q.Limit:
		names = names[:q.Limit]
		if !q.LastPage {
			page.Next = m.saveView(s, q, names[q.Limit-1])
		}
	}
	var read []cell
	for _, name := range names {
		if q.Leases {
			page.Leases = append(page.Leases, s.leaseInfo(name))
			continue
		}
		read = append(read, s.keys[name]...)
		page.Items = append(page.Items, m.item(s, name, q))
	}
	if m.mode == store.AP {
		page.Context = writeContext(dots(read))
	}
	return page, nil
}

// selectNames returns the keys or leases that match q, in its order.
func (m *model) selectNames(q store.Query) (*state, []string, error) {
	s, after, err := m.viewOf(q)
	if err != nil {
		return nil, nil, err
	}
	var names []string
	for key := range s.keys {
		inside := key >= q.Key && (q.To == "" || key < q.To) && strings.HasPrefix(key, q.Prefix)
		if !q.Leases && (q.Scan() && inside || !q.Scan() && key == q.Key) {
			names = append(names, key)
		}
	}
	for id := range s.leases {
		if q.Leases {
			names = append(names, fmt.Sprintf("%020d", id))
		}
	}
	slices.Sort(names)
	if q.Reverse {
		slices.Reverse(names)
	}
	return s, names[slices.Index(names, after)+1:], nil
}

// viewOf returns the state that q reads from, and the last name of the previous page.
func (m *model) viewOf(q store.Query) (s *state, after string, err error) {
	if q.Page == "" {
		return m.state, "", nil
	}
	at, err := token.ParsePage(q.Page)
	if err != nil {
		return nil, "", err
	}
	v, kept := m.views[at.View]
	switch {
	case !kept:
		return nil, "", refusal(store.Compacted, "the view of the page is not kept any more", "scan again from the start")
	case v.of != queryID(q):
		return nil, "", refusal(store.Invalid, "the page is of another query", "the next of an earlier page of the same query")
	}
	return v.state, at.Key, nil
}

// saveView saves s for the page after the name last, and returns the token of that page.
func (m *model) saveView(s *state, q store.Query, last string) (next string) {
	m.lastView++
	m.views[m.lastView] = view{s, queryID(q)}
	delete(m.views, m.lastView-maxViews)
	return token.Page{Node: modelNode, View: m.lastView, Key: last}.Encode()
}

// queryID returns a text that is equal for all pages of a query.
func queryID(q store.Query) string {
	return fmt.Sprintf("%q %q %q %v %v %v %v %v", q.Key, q.Prefix, q.To, q.Reverse, q.KeysOnly, q.Count, q.Leases, q.Siblings)
}

func (m *model) item(s *state, key string, q store.Query) store.Item {
	cells := s.keys[key]
	item := store.Item{Key: key}
	shown := cells
	if m.mode == store.CP {
		item.Revision, item.Created, item.Version, item.Lease = cells[0].number, cells[0].created, cells[0].version, cells[0].lease
		if item.Lease != 0 {
			item.Remaining = []time.Duration{s.remaining(item.Lease)}
		}
	} else if m.policy == store.LWW {
		shown = cells[len(cells)-1:] // with one node, the last write wins
	}
	if dataType(m.policy) {
		showType(&item, cells, m.policy)
		shown = nil
	}
	for _, c := range shown {
		item.Values = append(item.Values, bytes.Clone(c.value))
	}
	if slices.ContainsFunc(shown, func(c cell) bool { return !c.expires.IsZero() }) {
		for _, c := range shown {
			left := time.Duration(0)
			if !c.expires.IsZero() {
				left = max(time.Until(c.expires), time.Millisecond)
			}
			item.Remaining = append(item.Remaining, left)
		}
	}
	if q.KeysOnly {
		item.Values, item.Fields, item.Remaining = nil, nil, nil
	}
	if m.mode == store.AP && q.Siblings {
		for _, c := range cells {
			item.Siblings = append(item.Siblings, store.Sibling{Dot: dotName(c.number), Stamp: c.number, Field: c.field, Value: bytes.Clone(c.value)})
		}
	}
	return item
}

// leaseInfo returns a lease as a list of leases shows it.
func (s *state) leaseInfo(name string) store.Lease {
	id, _ := strconv.ParseUint(name, 10, 64) // selectNames has formatted it
	l := s.leases[id]
	return store.Lease{ID: id, TTL: l.ttl, Remaining: time.Until(l.expires), Keys: s.attached(id)}
}
