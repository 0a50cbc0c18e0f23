package ap

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// The entries of a session and the contexts of keys contain dots and, under these two reserved
// actors, the closures that they include: the number of the newest one, and the sum of the writes
// closed up to it.
const (
	closedActor = causal.Actor(token.ClosedID)
	closedSum   = causal.Actor(token.ClosedSum)
)

// need is the state that a replica must cover before it answers.
type need struct {
	causal.Vector
	closed uint64 // and all closures up to this number
}

func (n need) empty() bool { return len(n.Vector) == 0 && n.closed == 0 }

func (n *need) join(other need) {
	if n.Vector == nil {
		n.Vector = causal.Vector{}
	}
	n.Vector.Join(other.Vector)
	n.closed = max(n.closed, other.closed)
}

// needOf converts the dots of an entry, as the method dots has returned them.
func needOf(dots []causal.Dot) need {
	n := need{Vector: causal.VectorOf(dots...)}
	n.closed = n.Vector[closedActor]
	delete(n.Vector, closedActor)
	delete(n.Vector, closedSum)
	return n
}

func decodeNeed(e store.Entry) (need, error) {
	dots, err := decodeDots(e)
	return needOf(dots), err
}

// dots returns the need as dots for an entry. known must include its closures.
func (n need) dots(known *causal.Closures) []causal.Dot {
	dots := n.Dots()
	if n.closed == 0 {
		return dots
	}
	if sum := known.Sum(n.closed); sum > 0 {
		dots = append(dots, causal.Dot{Actor: closedSum, N: sum})
	}
	return append(dots, causal.Dot{Actor: closedActor, N: n.closed})
}

// shortened returns v as a need of the smallest size: without the actors of the closures up to number,
// which v must cover. The result may share v.
func shortened(v causal.Vector, known *causal.Closures, number uint64) need {
	if number == 0 {
		return need{Vector: v}
	}
	return need{known.Open(v, number), number}
}

// encodeContext returns the context of a reader whose view covers n.
func encodeContext(n need, known *causal.Closures) store.Entry {
	return encodeDots(causal.Context{Seen: causal.VectorOf(n.dots(known)...)}.Dots())
}

// text returns the need in readable form.
func (n need) text() string {
	if n.closed == 0 {
		return n.String()
	}
	if len(n.Vector) == 0 {
		return fmt.Sprintf("closed:%d", n.closed)
	}
	return fmt.Sprintf("closed:%d,%s", n.closed, n.String())
}

// covers reports whether a view covers n.
func (v *view) covers(n need) bool {
	return n.closed <= v.covered && v.closures.Knows(n.closed) && v.vector.Covers(n.Vector)
}

// await waits until the published view covers the need. It returns SessionUnreachable when ctx ends
// first, and WritesLost as soon as it is known that a needed write is lost.
func (r *Replica) await(ctx context.Context, op string, n need) (waited time.Duration, err error) {
	began := time.Now()
	for {
		v, changed, err := r.views.latest()
		if err != nil {
			return 0, r.annotate(op, err)
		}
		if v != nil {
			if lost := v.closures.Beyond(n.Vector); len(lost) > 0 {
				return 0, r.lost(op, lost)
			}
			if v.covers(n) {
				return time.Since(began), nil
			}
		}
		gone, heard := r.gone(began, n.Vector)
		if gone {
			return 0, r.fault(store.WritesLost, op, lostText, "a new session")
		}
		select {
		case <-changed:
		case <-heard:
		case <-ctx.Done():
			return 0, r.unreachable(ctx, op, v, n)
		}
	}
}

const mostNamed = 4 // dots in a message

func (r *Replica) lost(op string, lost []causal.Dot) *store.Error {
	return r.fault(store.WritesLost, op,
		fmt.Sprintf("writes that the session has seen are lost: no member has them (up to %s)", lost[:min(mostNamed, len(lost))]),
		"to drop the token, or the --session file, and to read again what it was about")
}

func (r *Replica) unreachable(ctx context.Context, op string, v *view, n need) *store.Error {
	const elsewhere = "again when that node is reachable, a new session, or --level eventual if older is acceptable"
	var e *store.Error
	switch {
	case v == nil:
		e = r.fault(store.Unavailable, op, "the replica has not started", "another replica")
	case !v.closures.Knows(n.closed):
		e = r.fault(store.SessionUnreachable, op,
			fmt.Sprintf("this replica has heard of closures of actors up to number %d, the session names %d", v.closures.Number(), n.closed), elsewhere)
	default:
		all, _ := v.closures.Up(n.closed)
		all.Join(n.Vector)
		n.Vector = all
		missing := v.vector.Missing(n.Vector)
		e = r.fault(store.SessionUnreachable, op,
			fmt.Sprintf("%s writes of this session that this replica lacks (up to %s)", r.holdersOf(missing), missing[:min(mostNamed, len(missing))]),
			elsewhere)
	}
	e.Cause = context.Cause(ctx)
	return e
}

// holdersOf returns the beginning of a sentence that names the members with these writes, such as "n1 has".
func (r *Replica) holdersOf(writes []causal.Dot) string {
	switch authors, silent := r.tracker.fresh.holders(writes, time.Now()); {
	case len(authors) == 1:
		return authors[0] + " has"
	case len(authors) > 1:
		return strings.Join(authors, " and ") + " have"
	case len(silent) > 0:
		return strings.Join(silent, " or ") + " may have"
	}
	return "another replica may have"
}

// encodeDots encodes dots of different actors as an entry of a session.
func encodeDots(dots []causal.Dot) store.Entry {
	components := make([]token.Component, 0, 8)
	for _, d := range dots {
		components = append(components, token.Component{ID: uint64(d.Actor), N: d.N})
	}
	return token.EncodeEntry(components)
}

// decodeDots decodes an entry from a client. It checks the format only: the dots may not exist.
func decodeDots(e store.Entry) ([]causal.Dot, error) {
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
