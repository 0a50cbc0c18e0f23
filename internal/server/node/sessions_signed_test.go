package node_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// putSigned puts, and keeps the signatures of the response. All other calls drop them.
func (s *session) putSigned(group store.GroupID) *session {
	s.t.Helper()
	r, err := s.tryWrite(group, kvpb.Op_OP_PUT, "cause")
	must(s.t, err)
	s.seen.AddSignatures(r.GetSignatures())
	return s
}

// The node of the second write has no replica of the first, and cannot ask anyone.
func TestWhichSignaturesProveADependency(t *testing.T) {
	for name, c := range map[string]struct {
		mode     string
		age      time.Duration
		minority bool
		want     error
	}{
		"recent commit":    {mode: "cp"},
		"expired":          {mode: "cp", age: 4 * time.Second, want: store.SessionUnreachable},
		"ap write":         {mode: "ap", want: store.SessionUnreachable},
		"node in minority": {mode: "cp", minority: true, want: store.SessionUnreachable},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				cause, effect := w.createOnEachNode(c.mode)[w.near], w.createOnEachNode("ap")[w.far]
				if w.cut(w.far, link.Calls); c.minority {
					w.cut(w.far)
				}
				time.Sleep(2 * time.Second)
				s := w.sessionAt(w.near).putSigned(cause)
				time.Sleep(c.age)
				if err := s.at(w.far).tryPut(effect, "effect"); !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
				_, deps, err := w.sessionAt(w.far).tryGet(effect, store.Causal)
				if inherited := deps.Of(cause) != nil; err != nil || inherited != (c.want == nil) {
					t.Errorf("another session inherits the dependency: %t, %v", inherited, err)
				}
			})
		})
	}
}

func TestSignatureOfAnUndoneCommitBlocksNoOtherSession(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		restored, other := w.create("cp", 1, 3)[0], w.create("ap", 1, 3)[0]
		c, err := w.Client(t.Context(), "")
		must(t, err)
		defer c.Close()
		var saved bytes.Buffer
		must(t, c.Keyspace("cp1").Save(w.context(), &saved))
		s := w.sessionAt(w.near).putSigned(restored)
		must(t, second(c.Keyspace("cp1").Restore(w.context(), bytes.NewReader(saved.Bytes()))))
		time.Sleep(200 * time.Millisecond)

		s.put("effect", other)
		reader := w.sessionAt(w.near)
		reader.mustGet(other, store.Causal, "effect")
		reader.mustGet(restored, store.Causal, "")
	})
}
