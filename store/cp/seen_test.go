package cp

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
)

func TestSessionIsOfOneEpoch(t *testing.T) {
	entry := func(components ...token.Component) store.Entry { return token.EncodeEntry(components) }
	for what, c := range map[string]struct {
		entry store.Entry
		want  seen
		code  store.Code
	}{
		"nothing":         {nil, seen{}, ""},
		"a revision":      {entry(token.Component{N: 5}), seen{0, 5}, ""},
		"a later epoch's": {entry(token.Component{ID: 3, N: 5}), seen{3, 5}, ""},
		"two epochs'":     {entry(token.Component{N: 5}, token.Component{ID: 1, N: 6}), seen{}, store.TokenMismatch},
		"an ap entry":     {entry(token.Component{ID: 1 << 40, N: 5}), seen{}, store.TokenMismatch},
		"garbage":         {store.Entry{9, 9}, seen{}, store.Invalid},
	} {
		got, err := seenIn(c.entry)
		if got != c.want || c.code == "" && err != nil || c.code != "" && !errors.Is(err, c.code) {
			t.Errorf("%s: %v, %v", what, got, err)
		}
	}
	// A view of an earlier epoch may still come to what was seen; one of a later never.
	for _, c := range []struct {
		view    kvstate.View
		met, ok bool
	}{
		{kvstate.View{Epoch: 2, Revision: 4}, false, true},
		{kvstate.View{Epoch: 2, Revision: 5}, true, true},
		{kvstate.View{Epoch: 1, Revision: 9}, false, true},
		{kvstate.View{Epoch: 3, Revision: 1}, true, false},
		{kvstate.View{Epoch: 3, Revision: 9}, true, false},
	} {
		s := seen{2, 5}
		if met, err := s.reachedBy(&c.view), s.check(&c.view); met != c.met || (err == nil) != c.ok || err != nil && !errors.Is(err, store.TokenMismatch) {
			t.Errorf("at revision %d of epoch %d: %v, %v", c.view.Revision, c.view.Epoch, met, err)
		}
	}
}
