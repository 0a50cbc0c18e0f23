package check_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// docs/testing.md shows parts of the following code.

// Prices reads the price of tea from the store, through a cache.
type Prices struct {
	store *client.Keyspace
	keep  time.Duration // how long a cached price is used

	mu   sync.Mutex
	last string
	from time.Time
}

func (p *Prices) Get(ctx context.Context) (string, error) {
	if price := p.kept(); price != "" {
		return price, nil
	}
	asked := time.Now()
	item, err := p.store.Get(ctx, "tea")
	if err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.last, p.from = string(item.Value), asked
	}
	return string(item.Value), err
}

// kept returns the cached price, or "" if it is too old.
func (p *Prices) kept() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.from) < p.keep {
		return p.last
	}
	return ""
}

func (p *Prices) Set(ctx context.Context, price string) error {
	_, err := p.store.Put(ctx, "tea", []byte(price))
	return err
}

// notes records the calls of one customer in a history.
type notes struct {
	*history.Recorder
	customer int
}

func (n notes) get(p *Prices, ctx context.Context) {
	id := n.Invoke(history.Call{Process: n.customer, Kind: history.Get, Keyspace: "prices", Mode: "cp", Key: "tea"})
	price, err := p.Get(ctx)
	found := price != ""
	n.Complete(id, history.Answer{Outcome: store.OutcomeOf(err), Found: &found, Value: price})
}

func (n notes) set(p *Prices, ctx context.Context, price string) {
	id := n.Invoke(history.Call{Process: n.customer, Kind: history.Put, Keyspace: "prices", Mode: "cp", Key: "tea", Value: price})
	n.Complete(id, history.Answer{Outcome: store.OutcomeOf(p.Set(ctx, price))})
}

// played lets six customers use two shops at the same time, and returns the history.
func played(t *testing.T, keep time.Duration) *history.History {
	var file bytes.Buffer
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 3})
		prices := c.Create(clienttest.Keyspace{Name: "prices", Mode: store.CP})
		shops := []*Prices{{store: prices, keep: keep}, {store: prices, keep: keep}}
		rec := history.NewRecorder(&file)
		var all sync.WaitGroup
		for customer := range 6 {
			all.Go(func() {
				n, shop := notes{rec, customer}, shops[customer%2]
				for i := range 40 {
					if i%4 == customer%4 {
						n.set(shop, t.Context(), fmt.Sprintf("%d by %d", i, customer))
					} else {
						n.get(shop, t.Context())
					}
				}
			})
		}
		all.Wait()
	})
	h, err := history.Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// judge describes the first violation in a history. It returns "" if there is none.
func judge(h *history.History) string {
	report := check.Run(h, check.Options{Claims: []string{"linearizable"}})
	for _, c := range report.Checkers {
		if c.Verdict != check.Pass {
			return c.Sentence
		}
	}
	return ""
}

func TestPricesAreLinearizable(t *testing.T) {
	if wrong := judge(played(t, 0)); wrong != "" {
		t.Error(wrong)
	}
}

func TestCachedPricesAreNot(t *testing.T) {
	wrong := judge(played(t, 10*time.Millisecond))
	if !strings.Contains(wrong, "was acknowledged") {
		t.Errorf("the checker has not noticed: %q", wrong)
	}
	t.Log(wrong)
}
