package scan

import (
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

const (
	// firstRenewal is early, because a node that lacks room protects the scans that it knows to be running.
	firstRenewal = time.Second
	// renewEvery is a third of the time for which a node keeps an unused view.
	renewEvery = 20 * time.Second
	// renewAgain is the wait after a renewal that has failed.
	renewAgain = 5 * time.Second
)

// Holder keeps the view of one group at its node while the caller consumes the pages. Set the exported fields, pass
// each page to Received, and call Stop or Release at the end. It is safe for concurrent use.
type Holder struct {
	// Query is that of the first page.
	Query store.Query
	// Send makes a read of the group, with a timeout.
	Send func(store.Query) error
	// Consumed returns the number of items that the caller has consumed, and false if it has abandoned the scan.
	Consumed func() (n uint64, wanted bool)

	mu       sync.Mutex
	next     string      // the token of a page of the view; "" while none is held
	timer    *time.Timer // of the next renewal; nil before the first page
	reported uint64      // the result of Consumed at the last successful renewal
}

// Received records the Next of a page.
func (h *Holder) Received(next string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case next == "":
		h.stop()
	case h.timer == nil:
		h.next, h.timer = next, time.AfterFunc(firstRenewal, h.renew)
	case h.next != "":
		h.timer.Reset(renewEvery)
	}
}

// stop ends the renewals. The caller holds mu.
func (h *Holder) stop() {
	if h.next != "" {
		h.next = ""
		h.timer.Stop()
	}
}

// Stop ends the renewals, and leaves the view at the node until it expires. It returns the query that would release the
// view, and false if none was held.
func (h *Holder) Stop() (release store.Query, held bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	defer h.stop()
	return HoldQuery(h.Query, h.next, store.HoldRelease)
}

// Release ends the renewals, and asks the node to drop the view.
func (h *Holder) Release() {
	if release, held := h.Stop(); held {
		_ = h.Send(release) // otherwise the view expires
	}
}

// renew sends one renewal, and schedules the next.
func (h *Holder) renew() {
	consumed, wanted := h.Consumed()
	if !wanted {
		h.Release()
		return
	}
	h.mu.Lock()
	hold := store.HoldStalled
	if consumed > h.reported {
		hold = store.HoldAdvancing
	}
	q, held := HoldQuery(h.Query, h.next, hold)
	h.mu.Unlock()
	if !held {
		return
	}
	err := h.Send(q)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.next == "":
	case err == nil:
		h.reported = consumed
		h.timer.Reset(renewEvery)
	case store.AsError(err).Retryable():
		h.timer.Reset(renewAgain)
	default: // the next page reports it
		h.stop()
	}
}

// HoldQuery returns the query that applies hold to the view of a page token, and false if next is no token.
func HoldQuery(q store.Query, next string, hold store.Hold) (store.Query, bool) {
	if _, err := token.ParsePage(next); err != nil {
		return q, false
	}
	q.Page, q.Hold, q.LastPage = next, hold, false
	q.Limit = max(q.Limit, 1) // a query without a limit is a get
	return q, true
}
