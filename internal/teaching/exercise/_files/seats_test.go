package exercise_test

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"

	exercise "seats"
)

//go:embed seats.go
var program string

func TestWithoutFaults(t *testing.T) {
	inEachHall(t, []layout{{1, ""}, {3, "A B A"}, {12, "anna ann Ann nn ann7 ann70"}}, func(h *hall) {
		h.serve("others")
		time.Sleep(2 * time.Minute)
	})
}

// Before each call of office 1 for order A, office 2 serves a new order.
func TestRush(t *testing.T) {
	inEachHall(t, []layout{{24, ""}}, func(h *hall) {
		h.office1.resume(plan{faults: []fault{pause}})
		a := h.send(h.office1, "A")
		var other *attempt
		for h.awaitPause(a) && len(h.attempts) < h.seats {
			if other == nil || other.isAnswered() {
				other = h.send(h.office2, h.newOrder())
			}
			await(50*time.Millisecond, other.isAnswered)
			h.office1.resume(plan{faults: []fault{noFault, pause}})
		}
		h.office1.resume(plan{})
		for _, a := range h.attempts {
			h.mustAnswer(a)
		}
	})
}

// The node nearest to the offices gets each write late. Only weaker reads than the default can see that.
func TestReplicaLags(t *testing.T) {
	test(t, func(t *testing.T) {
		c := startCluster(t, 3)
		leader, cfg := c.Leader("hall", ""), c.Config()
		cfg.Near = slices.DeleteFunc(c.Nodes(), func(node string) bool { return node == leader })[0]
		c.Slow(leader+"->"+cfg.Near, 60*time.Millisecond)
		s := newStory(t)
		s.add("network", "DELAYS the writes to %s, the nearest node of the offices", cfg.Near)
		h := openHall(s, c, cfg, 4)
		for _, order := range []string{"A", "B", "C", "D", "E"} {
			h.mustAnswer(h.send(h.office1, order))
			h.mustAnswer(h.send(h.office2, order))
		}
		h.close()
	})
}

// Office 1 pauses during order A, and office 3 goes on. It may also get the earlier order Z again.
func TestOfficePauses(t *testing.T) {
	inEachHall(t, layouts, func(h *hall) {
		if a, hit := h.sendWithFault(h.office1, "A", pause); hit {
			h.serve(choose(h.story, "meanwhile",
				"B", "A", "Z", "B A", "A others", "others A", "wait B", "wait A", "others wait others"))
			h.resume(a, plan{})
		}
	})
}

// Office 1 pauses during order A. Then office 2 pauses too, and office 1 resumes first.
func TestTwoOfficesPause(t *testing.T) {
	inEachHall(t, layouts, func(h *hall) {
		a, hit := h.sendWithFault(h.office1, "A", pause)
		if !hit {
			return
		}
		b, hit := h.sendWithFault(h.office2, choose(h.story, "order at office2", "B", "A"), pause)
		if !hit {
			h.resume(a, plan{})
			return
		}
		h.office1.resume(plan{faults: []fault{noFault, pause}})
		if h.awaitPause(a) && choose(h.story, "office1 resumes", "to the end", "for one call") == "to the end" {
			h.resume(a, plan{})
		}
		h.serve(choose(h.story, "meanwhile", "nothing", "others"))
		h.resume(b, plan{})
		h.resume(a, plan{})
	})
}

// A call of office 1 fails during order A. Office 3 goes on before office 1 can react.
func TestCallFails(t *testing.T) {
	inEachHall(t, layouts, func(h *hall) {
		if a, hit := h.sendWithFault(h.office1, "A", choose(h.story, "fault", failures...), pause); hit {
			h.serve(choose(h.story, "meanwhile", "nothing", "B", "A", "others"))
			h.resume(a, plan{})
		}
	})
}

// A call of office 1 fails during order A, and so do calls with which it reacts.
func TestSeveralCallsFail(t *testing.T) {
	inEachHall(t, layouts, func(h *hall) {
		a, hit := h.sendWithFault(h.office1, "A", choose(h.story, "fault", failures...), pause)
		if !hit || a.isAnswered() {
			return
		}
		f := choose(h.story, "next fault", failures...)
		next := plan{faults: []fault{f}}
		switch choose(h.story, "it hits", "the next call", "the call after the next", "all further calls") {
		case "the call after the next":
			next.skip = 1
		case "all further calls":
			next.lasting = f
		}
		h.resume(a, next)
		h.serve("B")
	})
}

// A request of office 1 times out during order A, and reaches the store later.
func TestRequestArrivesLate(t *testing.T) {
	inEachHall(t, layouts, func(h *hall) {
		a, hit := h.sendWithFault(h.office1, "A", lostRequest, pause)
		if !hit {
			return
		}
		moments := []string{"after order A was sent again", "after the hall is sold out"}
		if !a.isAnswered() {
			moments = append(moments, "after the next call of office1", "after office1 has responded")
		}
		moment := choose(h.story, "the request arrives", moments...)
		reach := func(now string) {
			if now == moment {
				h.story.add("store", "PERFORMS the lost request of office1")
				h.office1.deliver()
			}
		}
		h.office1.resume(plan{faults: []fault{noFault, pause}})
		h.awaitPause(a)
		reach("after the next call of office1")
		h.resume(a, plan{})
		reach("after office1 has responded")
		h.serve(choose(h.story, "then", "A", "B A"))
		reach("after order A was sent again")
		h.serve("others")
		reach("after the hall is sold out")
	})
}

const patience = 30 * time.Second // of a customer

// layout is the state of a hall at the beginning of a story.
type layout struct {
	seats  int
	served string // orders
}

func (l layout) String() string {
	return fmt.Sprintf("%d seats, earlier orders [%s]", l.seats, l.served)
}

var layouts = []layout{{2, ""}, {3, "Z"}, {2, "Z"}, {3, "Z A"}}

func startCluster(t *testing.T, nodes int) *clienttest.Cluster {
	c := clienttest.Start(t, clienttest.Config{Nodes: nodes})
	c.Create(clienttest.Keyspace{Name: "hall", Mode: store.CP})
	c.Leader("hall", "")
	c.Settle()
	return c
}

// inEachHall calls f for each layout and each combination of the choices that f makes.
func inEachHall(t *testing.T, layouts []layout, f func(*hall)) {
	test(t, func(t *testing.T) {
		c := startCluster(t, 1)
		for s := range allStories(t) {
			l := choose(s, "hall", layouts...)
			h := openHall(s, c, at(c, "n1"), l.seats)
			h.serve(l.served)
			f(h)
			h.close()
		}
	})
}

// hall is a keyspace with three offices, and the orders that were sent to them. Office 3 has no faults.
type hall struct {
	story                     *story
	keyspace                  *client.Keyspace // of the test
	seats                     int
	office1, office2, office3 *process
	attempts                  []*attempt
}

// attempt is a call of Buy.
type attempt struct {
	office *process
	order  string
	sent   int // a line of the story

	answered atomic.Bool // the fields below are set
	seat     int
	err      error
	line     int
}

func (a *attempt) isAnswered() bool { return a.answered.Load() }
func (a *attempt) hasSeat() bool    { return a.isAnswered() && a.err == nil }
func (a *attempt) isSoldOut() bool  { return a.isAnswered() && errors.Is(a.err, exercise.ErrSoldOut) }

func openHall(s *story, c *clienttest.Cluster, cfg client.Config, seats int) *hall {
	open := func(name string) *process {
		p := startProcess(s, name, cfg, "hall")
		p.listCalls = true
		return p
	}
	return &hall{s, c.Client().Keyspace("hall"), seats, open("office1"), open("office2"), open("office3"), nil}
}

// close sells the remaining seats, checks that all answers last, and empties the keyspace.
func (h *hall) close() {
	for _, order := range h.orders() {
		if !slices.ContainsFunc(h.attempts, func(a *attempt) bool { return a.order == order && (a.hasSeat() || a.isSoldOut()) }) {
			h.serve(order)
		}
	}
	if !slices.ContainsFunc(h.attempts, (*attempt).isSoldOut) {
		h.serve("others")
	}
	h.checkNoSeatIsWasted()
	h.endLeases()
	for _, order := range slices.Backward(h.orders()) {
		h.serve(order)
	}
	h.office1.exit()
	h.office2.exit()
	h.office3.exit()
	deleteKeys(h.story, h.keyspace, anyKey)
}

func (h *hall) endLeases() {
	h.story.add("store", "ENDS all leases and TTLs, as after a long time")
	deleteKeys(h.story, h.keyspace, expires)
}

// orders returns the orders that were sent, each once.
func (h *hall) orders() (orders []string) {
	for _, a := range h.attempts {
		if !slices.Contains(orders, a.order) {
			orders = append(orders, a.order)
		}
	}
	return orders
}

func (h *hall) newOrder() string { return fmt.Sprint("N", len(h.orders())+1) }

// serve sends orders to office 3, one after the other. The word "others" stands for new orders until the hall
// is sold out, and "wait" lets time pass.
func (h *hall) serve(orders string) {
	for order := range strings.FieldsSeq(orders) {
		switch order {
		case "nothing":
		case "wait":
			time.Sleep(patience * 2 / 3)
			h.endLeases()
		case "others":
			for h.mustAnswer(h.send(h.office3, h.newOrder())).hasSeat() {
			}
		default:
			h.mustAnswer(h.send(h.office3, order))
		}
	}
}

// send calls Buy in the background, and adds the call and its result to the story.
func (h *hall) send(office *process, order string) *attempt {
	a := &attempt{office: office, order: order, sent: h.story.add(office.name, "Buy(%s)", order)}
	h.attempts = append(h.attempts, a)
	go func() {
		ctx, cancel := context.WithTimeout(h.story.t.Context(), patience)
		defer cancel()
		a.seat, a.err = exercise.Buy(ctx, office.keyspace, h.seats, order)
		result := fmt.Sprint("seat ", a.seat)
		if a.err != nil {
			result = fmt.Sprint("error: ", a.err)
		}
		a.line = h.story.add(office.name, "Buy(%s) = %s", order, result)
		a.answered.Store(true)
	}()
	return a
}

// sendWithFault sends an order, and makes the faults from a chosen call on. It returns when the office has
// paused or answered, and reports whether there was such a call.
func (h *hall) sendWithFault(office *process, order string, faults ...fault) (a *attempt, hit bool) {
	hit = office.chooseCall(plan{faults: faults}, func() {
		a = h.send(office, order)
		h.awaitPause(a)
	})
	if !hit {
		h.mustAnswer(a)
	}
	return a, hit
}

// awaitPause waits until the office of an attempt pauses or answers, and reports whether it pauses.
func (h *hall) awaitPause(a *attempt) bool {
	await(patience, func() bool { return a.office.isPaused() || a.isAnswered() })
	return a.office.isPaused()
}

// resume lets an office go on with a plan until it has answered. It may answer with any error.
func (h *hall) resume(a *attempt, next plan) {
	a.office.resume(next)
	await(patience+time.Second, a.isAnswered)
	a.office.resume(plan{})
	if !await(patience, a.isAnswered) {
		h.story.fail([]int{a.sent}, "rule 4: %s does not respond, although its fault is over", a.office.name)
	}
	h.checkAnswers()
}

// mustAnswer waits for the answer of an office without a fault, checks it, and returns a.
func (h *hall) mustAnswer(a *attempt) *attempt {
	if !await(patience, a.isAnswered) {
		h.story.fail([]int{a.sent}, "rule 4: %s has no fault, but did not respond within %v", a.office.name, patience)
	}
	if !a.hasSeat() && !a.isSoldOut() {
		h.story.fail([]int{a.line}, "rule 4: %s has no fault, but did not serve order %s", a.office.name, a.order)
	}
	h.checkAnswers()
	return a
}

// checkAnswers compares all answers with each other.
func (h *hall) checkAnswers() {
	for _, a := range h.attempts {
		if !a.hasSeat() {
			continue
		}
		if a.seat < 1 || a.seat > h.seats {
			h.story.fail([]int{a.line}, "order %s got seat %d, but the seats are 1 to %d", a.order, a.seat, h.seats)
		}
		for _, b := range h.attempts {
			switch {
			case b.hasSeat() && a.seat == b.seat && a.order != b.order:
				h.story.fail([]int{a.line, b.line}, "rule 1: seat %d was sold twice, to orders %s and %s", a.seat, a.order, b.order)
			case b.hasSeat() && a.seat != b.seat && a.order == b.order:
				h.story.fail([]int{a.line, b.line}, "rule 2: order %s got two seats, %d and %d", a.order, a.seat, b.seat)
			case b.isSoldOut() && a.order == b.order:
				h.story.fail([]int{a.line, b.line}, "rule 3: order %s got seat %d, and also ErrSoldOut", a.order, a.seat)
			case b.isSoldOut() && h.firstSent(a.order) > b.line:
				h.story.fail([]int{a.line, b.line}, "rule 3: order %s got ErrSoldOut, but seat %d was left for the later order %s",
					b.order, a.seat, a.order)
			}
		}
	}
}

// firstSent returns the line at which an order was first sent.
func (h *hall) firstSent(order string) int {
	return h.attempts[slices.IndexFunc(h.attempts, func(a *attempt) bool { return a.order == order })].sent
}

// checkNoSeatIsWasted checks a sold-out hall in which each order has its answer.
func (h *hall) checkNoSeatIsWasted() {
	refused := h.attempts[slices.IndexFunc(h.attempts, (*attempt).isSoldOut)]
	for seat := 1; seat <= h.seats; seat++ {
		if !slices.ContainsFunc(h.attempts, func(a *attempt) bool { return a.hasSeat() && a.seat == seat }) {
			h.story.fail([]int{refused.line}, "rule 3: order %s got ErrSoldOut, but nobody was given seat %d", refused.order, seat)
		}
	}
}
