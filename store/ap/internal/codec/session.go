package codec

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// The entries of a session and the contexts of keys contain dots and, under these two reserved
// actors, the closures that they include: the number of the newest one, and the sum of the writes
// closed up to it. They also contain the markers of these closures, as dots.
const (
	closedActor = causal.Actor(token.ClosedID)
	closedSum   = causal.Actor(token.ClosedSum)
)

// Need is the state that a replica must cover before it answers.
type Need struct {
	causal.Vector
	Closed uint64 // and all closures up to this number
}

// Empty reports whether every state covers n.
func (n Need) Empty() bool { return len(n.Vector) == 0 && n.Closed == 0 }

// Add extends n so that it includes other.
func (n *Need) Add(other Need) {
	if n.Vector == nil {
		n.Vector = causal.Vector{}
	}
	n.Vector.Join(other.Vector)
	n.Closed = max(n.Closed, other.Closed)
}

// NeedOf converts the dots of an entry, as EntryDots has returned them.
func NeedOf(dots []causal.Dot) Need {
	n := Need{Vector: causal.VectorOf(dots...)}
	n.Closed = n.Vector[closedActor]
	delete(n.Vector, closedActor)
	delete(n.Vector, closedSum)
	return n
}

// DecodeNeed decodes the entry of a session.
func DecodeNeed(e store.Entry) (Need, error) {
	dots, err := DecodeDots(e)
	return NeedOf(dots), err
}

// EntryDots returns the need as dots for an entry. known must include its closures.
func (n Need) EntryDots(known *causal.Closures) []causal.Dot {
	dots := n.Dots()
	if n.Closed == 0 {
		return dots
	}
	list, _ := known.Find(n.Closed)
	for _, marker := range []causal.Actor{list.Origin(), list.Provisional()} {
		if marker != 0 {
			dots = append(dots, causal.Dot{Actor: marker, N: 1})
		}
	}
	if sum := list.Sum(); sum > 0 {
		dots = append(dots, causal.Dot{Actor: closedSum, N: sum})
	}
	return append(dots, causal.Dot{Actor: closedActor, N: n.Closed})
}

// History returns the writes of the need. It leaves out those of its closures unless they are known.
func (n Need) History(known *causal.Closures) *causal.History {
	base, _ := known.Find(n.Closed)
	return causal.NewHistory(base, n.Vector)
}

// Shortened returns h as a need, with a number in place of as much of its base as list includes. The result may
// share memory with h.
func Shortened(h *causal.History, list *causal.Closures) Need {
	base := h.Base().Common(list)
	return Need{h.Since(base), base.Number()}
}

// EncodeContext returns the context of a reader whose view covers n.
func EncodeContext(n Need, known *causal.Closures) store.Entry {
	return EncodeDots(causal.Context{Seen: causal.VectorOf(n.EntryDots(known)...)}.Dots())
}

// Text returns the need in readable form.
func (n Need) Text() string {
	if n.Closed == 0 {
		return n.String()
	}
	if len(n.Vector) == 0 {
		return fmt.Sprintf("closed:%d", n.Closed)
	}
	return fmt.Sprintf("closed:%d,%s", n.Closed, n.String())
}

// EncodeDots encodes dots of different actors as an entry of a session.
func EncodeDots(dots []causal.Dot) store.Entry {
	components := make([]token.Component, 0, 8)
	for _, d := range dots {
		components = append(components, token.Component{ID: uint64(d.Actor), N: d.N})
	}
	return token.EncodeEntry(components)
}

// DecodeDots decodes an entry from a client. It checks the format only: the dots may not exist.
func DecodeDots(e store.Entry) ([]causal.Dot, error) {
	if len(e) == 0 {
		return nil, nil
	}
	components, err := token.DecodeEntry(e)
	if err != nil {
		return nil, err
	}
	dots := make([]causal.Dot, len(components))
	for i, c := range components {
		dots[i] = causal.Dot{Actor: causal.Actor(c.ID), N: c.N}
	}
	return dots, nil
}
