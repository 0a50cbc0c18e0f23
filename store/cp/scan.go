package cp

import (
	"context"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

// scans keeps the view of a scan's first page for its later pages.
type scans struct {
	node    string
	id      store.GroupID
	machine *kvstate.Machine
	pins    *engine.Pins[readView]
}

// page reads a page of q. If more pages follow the first, its view is kept for them. from is the
// decoded token of a later page.
func (s *scans) page(ctx context.Context, q store.Query, v readView, from token.Page) (store.Page, error) {
	page, more, err := v.Page(ctx, q, from.Key)
	if err != nil {
		return page, err
	}
	if more == "" {
		if q.Page != "" {
			s.pins.Finish(from.View)
		}
		return page, nil
	}
	if q.Page == "" {
		v.waited, v.waitedFor = 0, "" // later pages wait for nothing
		from = token.Page{Node: s.node, View: s.pins.Keep(v), Query: token.QueryOf(s.id, q)}
	}
	from.Key = more
	page.Next = from.Encode()
	return page, nil
}

// pinnedView returns the view that was kept after the first page of a scan, and the decoded token
// of this page. The caller must close the view.
func (s *scans) pinnedView(ctx context.Context, q store.Query) (readView, token.Page, error) {
	from, err := token.OpenPage(s.node, s.id, q)
	if err != nil {
		return readView{}, from, err
	}
	v, ok := s.pins.Take(from.View)
	if !ok {
		return readView{}, from, from.Gone(engine.MaxPins, engine.PinIdle)
	}
	if now := s.machine.Current(); now != nil && now.Epoch != v.Epoch {
		// The view belongs to an old epoch. A session that reads from it could not continue in the
		// current one.
		v.Close()
		s.pins.Finish(from.View)
		return readView{}, from, &store.Error{Code: store.Compacted, Msg: "the group was restored from a snapshot since the scan began", Try: "start the scan again"}
	}
	if mutant.M18 { // later pages are read from the latest state
		v.Close()
		v.View, err = s.machine.Latest(ctx)
	}
	return v, from, err
}
