package check

import (
	"io"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/epoch"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/linear"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Focus returns the cp key that is the most useful one to display: the key of linearizable's
// witness, or else the key with the most operations. ok is false if there are no cp keys.
func Focus(h *history.History, rep Report) (keyspace, key string, ok bool) {
	for _, c := range rep.Checkers {
		if c.Name != "linearizable" || len(c.Witness) == 0 {
			continue
		}
		if c.Explanation != nil {
			c.Witness = c.Explanation.Ops
		}
		for i := range h.Ops {
			if op := &h.Ops[i]; op.Key != "" && slices.Contains(c.Witness, op.ID) {
				return op.Keyspace, op.Key, true
			}
		}
	}
	count := map[record.Ref]int{}
	var best record.Ref
	for i := range h.Ops {
		op := &h.Ops[i]
		if op.Key == "" || !record.Strong(op) {
			continue
		}
		k := record.Ref{Keyspace: op.Keyspace, Key: op.Key}
		if count[k]++; count[k] > count[best] {
			best = k
		}
	}
	return best.Keyspace, best.Key, best.Key != ""
}

// Order is the longest order of the operations of one key that explains their answers.
type Order struct {
	// Points has possible times at which the operations of the order took effect, by op id.
	Points map[int64]time.Duration
	// Lost has the operations that do not fit into the order and began before the first of them was
	// answered. Later operations have no place because of these. It is empty if the key is
	// linearizable.
	Lost []int64

	picture linear.Picture
}

// OrderOf searches for the longest order for up to two seconds. witness has the op ids of a
// violation. Of a key with many operations, only the part around them is searched, or the beginning
// if there are none. Of a restored keyspace, one timeline is searched.
func OrderOf(h *history.History, keyspace, key string, witness []int64) Order {
	epochs := epoch.New(h)
	if timelines, undivided := epochs.Timelines(); undivided == nil {
		h, keyspace = timelines, epochs.TimelineOf(timelines, keyspace, witness)
	}
	p := linear.PictureOf(record.New(h), record.Ref{Keyspace: keyspace, Key: key}, witness)
	return Order{Points: p.Points, Lost: p.Lost, picture: p}
}

// WritePage writes porcupine's HTML page of the order.
func (o Order) WritePage(w io.Writer) error { return o.picture.WritePage(w) }
