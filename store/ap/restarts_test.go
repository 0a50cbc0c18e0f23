package ap

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

var durabilities = []store.Durability{store.Fsync, store.OS, store.Memory}

// ledger records all writes to one counter, and all sessions that have read it.
type ledger struct {
	*closed
	rng        *rand.Rand
	increments map[causal.Dot]int64
	deletes    map[causal.Dot]*causal.History // with the writes that each has seen
	sessions   map[string]*causal.History     // by entry
}

func runLedger(t *testing.T, d store.Durability, seed uint64, f func(*ledger)) {
	cfg := Config{Policy: store.Counter, Durability: d, LogBytes: 8 << 10}
	run(t, 3, cfg, func(w *world) {
		time.Sleep(time.Second)
		f(&ledger{&closed{world: w}, rand.New(rand.NewPCG(seed, 86)), map[causal.Dot]int64{}, map[causal.Dot]*causal.History{}, map[string]*causal.History{}})
	})
}

func (l *ledger) held(node string) *causal.History {
	synctest.Wait()
	have, _, _ := l.at(node).views.Peek()
	return have
}

// use increments or deletes the counter at a node that serves, and checks the value there.
func (l *ledger) use(node string) {
	l.t.Helper()
	have := l.held(node)
	if !l.at(node).Status().Ready {
		return
	}
	own := l.at(node).tracker.Actors.Own()
	if dot := (causal.Dot{Actor: own, N: have.Get(own) + 1}); l.rng.IntN(25) == 0 {
		l.deletes[dot] = have
		l.write(node, erase("k"))
	} else {
		l.increments[dot] = 1 + l.rng.Int64N(1000)
		l.write(node, incr("k", l.increments[dot]))
	}
	l.check(node)
}

func (l *ledger) check(node string) {
	l.t.Helper()
	have, deleted, sum := l.held(node), causal.NewHistory(nil, nil), int64(0)
	for dot, seen := range l.deletes {
		if have.Has(dot) {
			deleted.Join(seen)
		}
	}
	for dot, delta := range l.increments {
		if have.Has(dot) && !deleted.Has(dot) {
			sum += delta
		}
	}
	if got := append(l.get(node, "k"), "0")[0]; got != fmt.Sprint(sum) {
		l.t.Fatalf("%s has the value %s, and its writes add up to %d", node, got, sum)
	}
	l.sessions[string(l.entry(node))] = have
}

func (l *ledger) entry(node string) store.Entry { return l.read(node, causally("k", nil)).Entry }

func (l *ledger) restart(nodes ...string) {
	for _, node := range nodes {
		l.crash(node)
	}
	for _, node := range nodes {
		l.start(node)
		l.learn(node)
	}
}

// reunite heals the network, and checks that the group compacts its state and tells each session the truth.
// It returns the number of sessions that have lost writes.
func (l *ledger) reunite() (lost int) {
	l.heal(l.names, l.names)
	for range 4 {
		l.learn(l.names...)
		time.Sleep(11 * time.Second)
		l.close()
	}
	for _, node := range l.names {
		l.use(node)
	}
	time.Sleep(21 * time.Second)
	l.converged()
	last := l.names[len(l.names)-1]
	v, _, _ := l.at(last).views.Latest()
	if siblings, _ := v.Siblings("k"); len(siblings) > len(l.names)+1 || l.at(last).Figures().Open > len(l.names) {
		l.t.Errorf("the counter has %d siblings, and the figures are %+v", len(siblings), l.at(last).Figures())
	}
	for entry, seen := range l.sessions {
		joined, _ := token.Join(store.Entry(entry), v.Entry()) // as after an eventual read
		ctx, cancel := within(time.Millisecond)
		err := l.at(last).Await(ctx, joined)
		cancel()
		switch need, _ := codec.DecodeNeed(store.Entry(entry)); {
		case !v.Vector.Covers(seen):
			if lost++; err == nil || v.Closures.Replaced(need.Closed) && !errors.Is(err, store.WritesLost) {
				l.t.Errorf("the session %s has lost writes, and gets %v", need.Text(), err)
			}
		case err != nil && seen.Base().Origin() == v.Closures.Origin():
			l.t.Errorf("the session %s has lost nothing, and gets %v", need.Text(), err)
		}
	}
	return lost
}

func TestRestartsWhileAMemberIsAway(t *testing.T) {
	linktest.Large(t)
	endings := map[string]func(*ledger) (loses bool){
		"it returns": func(*ledger) bool { return false },
		"it is removed": func(l *ledger) bool {
			l.remove("n1")
			return true
		},
		"only it survives": func(l *ledger) bool {
			l.remove("n2", "n3")
			return true
		},
	}
	for _, d := range durabilities {
		for name, end := range endings {
			t.Run(fmt.Sprint(d, "/", name), func(t *testing.T) {
				runLedger(t, d, 1, func(l *ledger) {
					l.cut(l.names[:1], l.names[1:])
					for i := range 60 {
						node := l.names[1+i%2]
						l.restart(node)
						time.Sleep(3 * time.Second)
						l.use("n1")
						l.use(node)
						time.Sleep(100 * time.Millisecond)
						l.close()
						l.learn("n2", "n3")
						if l.check(node); len(l.entry(node)) > 256 {
							t.Fatalf("an entry has %d bytes after %d starts", len(l.entry(node)), i)
						}
					}
					if loses, lost := end(l), l.reunite(); loses != (lost > 0) {
						t.Errorf("%d sessions have lost writes", lost)
					}
				})
			})
		}
	}
}

func (l *ledger) remove(dead ...string) {
	for _, node := range dead {
		l.stop(node)
		l.next(left(node))
	}
	l.names = without(l.names, dead)
	l.tell(l.names...)
}

func TestCountersStayExactThroughRandomRestarts(t *testing.T) {
	linktest.Large(t)
	for _, d := range durabilities {
		for seed := range linktest.Repeats[uint64](20) {
			t.Run(fmt.Sprint(d, "/", seed), func(t *testing.T) {
				runLedger(t, d, seed, func(l *ledger) {
					for range 400 {
						l.randomStep()
					}
					l.reunite()
				})
			})
		}
	}
}

func (l *ledger) randomStep() {
	node := l.names[l.rng.IntN(3)]
	switch dice := l.rng.IntN(100); {
	case dice < 1:
		l.cut([]string{node}, without(l.names, []string{node}))
	case dice < 2:
		l.heal(l.names, l.names)
	case dice < 3:
		l.restart(slices.Clone(l.names[l.rng.IntN(2):])...)
	case dice < 20:
		l.restart(node)
		time.Sleep(time.Duration(l.rng.IntN(4000)) * time.Millisecond)
	case dice < 30:
		l.close()
	case dice < 50:
		l.learn(node)
	case dice < 65:
		time.Sleep(time.Duration(l.rng.IntN(300)) * time.Millisecond)
	}
	l.use(node)
}

func TestRestartWithoutAWriteNeedsNoClosure(t *testing.T) {
	for _, d := range durabilities {
		runLedger(t, d, 1, func(l *ledger) {
			for i := range 15 {
				if node := l.names[i%3]; d == store.Fsync {
					l.restart(node)
					time.Sleep(3 * time.Second)
				} else {
					l.anew(node)
				}
				if n := l.close(); n > 0 {
					t.Fatalf("%v: %d actors were closed after start %d", d, n, i)
				}
			}
		})
	}
}

// The work of a call, and the traffic of a restart, must not depend on the number of closed actors.
func TestClosedActorsCostNothing(t *testing.T) {
	linktest.Large(t)
	measure := func(closures int) (allocations float64, sent int) {
		runLedger(t, store.Fsync, 1, func(l *ledger) {
			for i := range closures {
				ends := causal.Vector{}
				for a := range 1000 {
					ends[causal.Actor(1+1000*i+a)] = 1
				}
				closure, _ := codec.EncodeClosure(causal.Closure{Ends: ends}, l.last())
				l.list, l.numbers = append(l.list, closure), append(l.numbers, l.last()+1)
			}
			l.learn(l.names...)
			time.Sleep(time.Second)
			if err := l.at("n1").ForgoClosed(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
			for range 200 { // the logs are cut after the closed writes
				l.write("n1", incr("k", 1))
			}
			time.Sleep(15 * time.Second)
			sent = -l.traffic()
			l.anew("n2")
			allocations = testing.AllocsPerRun(20, func() {
				l.write("n2", store.Command{Op: store.Increment, Key: "k", Delta: 1, W: store.WAll})
				l.read("n3", store.Query{Key: "k", Level: store.Quorum})
			})
			sent += l.traffic()
		})
		return allocations, sent
	}
	youngAllocations, youngSent := measure(2)
	if allocations, sent := measure(70); allocations > 1.5*youngAllocations || sent > youngSent*3/2 {
		t.Errorf("allocations grow from %v to %v, and bytes sent from %d to %d", youngAllocations, allocations, youngSent, sent)
	}
}

func (l *ledger) traffic() (bytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.sent {
		bytes += n
	}
	return bytes
}
