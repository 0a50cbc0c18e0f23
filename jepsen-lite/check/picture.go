package check

import (
	"io"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/epoch"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/linear"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/raise"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Linearization returns the order of the key that is the most useful one to display, with the operations that the
// checker linearizable has judged: if it was claimed for all reads, those of every mode and level. ok is false if
// the report has no such checker, or the history has no key for it.
func (rep Report) Linearization(h *history.History) (order Order, ok bool) {
	res, ok := rep.linearizable()
	if !ok || len(h.Ops) == 0 {
		return Order{}, false
	}
	h = h.BeforeLiveness()
	if res.Status != "" {
		raise.Check(newSuite(h, Options{}).r, guarantee.Linearizable, func(raised *history.History) verdict.Result {
			h = raised
			return verdict.Result{}
		})
	}
	keyspace, key, ok := focus(h, rep)
	if !ok {
		return Order{}, false
	}
	return orderOf(h, keyspace, key, res.evidence()), true
}

func (rep Report) linearizable() (Result, bool) {
	for _, res := range rep.Checkers {
		if res.Name == string(guarantee.Linearizable) {
			return res, true
		}
	}
	return Result{}, false
}

// evidence returns the operations of the explanation, or else the witness.
func (res Result) evidence() []int64 {
	if res.Explanation != nil {
		return res.Explanation.Ops
	}
	return res.Witness
}

// focus returns the cp key that is the most useful one to display: the key of linearizable's
// witness, or else the key with the most operations. ok is false if there are no cp keys.
func focus(h *history.History, rep Report) (keyspace, key string, ok bool) {
	res, _ := rep.linearizable()
	for i := len(h.Ops) - 1; i >= 0; i-- { // the wrong operation is the last one
		if op := &h.Ops[i]; op.Key != "" && slices.Contains(res.evidence(), op.ID) {
			return op.Keyspace, op.Key, true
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
	Keyspace, Key string
	// Verdict is porcupine's on the Shown of All operations of the key. A pass says nothing about the others.
	Verdict    Verdict
	Shown, All int
	// Rows is the number of rows of the page.
	Rows int
	// Clients has names for the page, by process number. The caller may set it.
	Clients map[int]string

	// Points has possible times at which the operations of the order took effect, by op id.
	Points map[int64]time.Duration
	// Lost has the operations that do not fit into the order and began before the first of them was
	// answered. Later operations have no place because of these. It is empty if the key is
	// linearizable.
	Lost []int64

	picture linear.Picture
}

// orderOf searches for the longest order within a work limit. witness has the op ids of a
// violation. Of a key with many operations, only the part around them is searched, or the beginning
// if there are none. Of a restored keyspace, one timeline is searched.
func orderOf(h *history.History, keyspace, key string, witness []int64) Order {
	epochs, timeline := epoch.New(h), keyspace
	if timelines, undivided := epochs.Timelines(); undivided == nil {
		h, timeline = timelines, epochs.TimelineOf(timelines, keyspace, witness)
	}
	p := linear.PictureOf(record.New(h), record.Ref{Keyspace: timeline, Key: key}, witness)
	return Order{
		Keyspace: keyspace, Key: key, Verdict: Verdict(p.Verdict), Shown: p.Shown, All: p.All, Rows: p.Rows,
		Points: p.Points, Lost: p.Lost, picture: p,
	}
}

// WritePage writes porcupine's HTML page of the order.
func (o Order) WritePage(w io.Writer) error { return o.picture.WritePage(w, o.Clients) }
