package clienttest_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	checker "github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// sampled is a cluster with a writer at one node, and a sampling reader with the level eventual at another.
type sampled struct {
	*clienttest.Cluster
	writerNode, readerNode string
	writer, reader         *client.Keyspace
	events                 chan client.StalenessEvent
}

// inBothModes runs f on a cp and an ap keyspace, whose key k has the same value at all replicas.
func inBothModes(t *testing.T, share float64, f func(*testing.T, store.Mode, sampled)) {
	inBothModesApart(t, 0, share, f)
}

// inBothModesApart delays all links before it chooses the nodes, because a sudden delay may cause an election.
func inBothModesApart(t *testing.T, delay time.Duration, share float64, f func(*testing.T, store.Mode, sampled)) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		t.Run(mode.String(), func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				s := sampled{Cluster: clienttest.Start(t, clienttest.Config{}), writerNode: "n1", events: make(chan client.StalenessEvent, 10_000)}
				s.Create(clienttest.Keyspace{Name: "orders", Mode: mode})
				if delay > 0 {
					s.Slow("*", delay)
					time.Sleep(10 * time.Second)
				}
				if mode == store.CP {
					s.writerNode = s.Leader("orders", "")
				}
				s.readerNode = slices.DeleteFunc(s.Nodes(), func(n string) bool { return n == s.writerNode })[0]
				cfg := s.Config()
				cfg.Near, cfg.SampleStaleness = s.readerNode, share
				cfg.Observe.Staleness = func(e client.StalenessEvent) { s.events <- e }
				s.writer = s.At(s.writerNode).Keyspace("orders")
				s.reader = openClient(t, cfg).Keyspace("orders").With(client.At(client.Eventual))
				s.put(t, "old")
				s.Settle()
				f(t, mode, s)
			})
		})
	}
}

func (s sampled) put(t *testing.T, value string, opts ...client.Option) {
	if _, err := s.writer.Put(t.Context(), "k", []byte(value), opts...); err != nil {
		t.Error(err)
	}
}

// read expects a value of k, and returns the sample of the read.
func (s sampled) read(t *testing.T, want string) client.StalenessEvent {
	t.Helper()
	wantValue(t, s.reader, "k", want)
	return <-s.events
}

func TestSampledStalenessAgreesWithTheHistory(t *testing.T) {
	linktest.Large(t)
	inBothModesApart(t, 40*time.Millisecond, 0.5, func(t *testing.T, mode store.Mode, s sampled) {
		var lines history.Buffer
		var all sync.WaitGroup
		recorder, end := history.NewRecorder(&lines), time.Now().Add(5*time.Second)
		write := func(k *client.Keyspace, value string) {
			id := recorder.Invoke(history.Call{Kind: history.Put, Mode: mode.String(), Key: "hot", Value: value})
			r, err := k.Put(t.Context(), "hot", []byte(value))
			a := history.AnswerOf(r.Proof, err)
			if mode == store.CP {
				a.Revision = &r.Revision
			}
			recorder.Complete(id, a)
		}
		write(s.writer, "first")
		s.Settle()
		writers := []*client.Keyspace{s.writer}
		if mode == store.AP {
			writers = append(writers, s.reader) // its writes win over some that its node has not received yet
		}
		for i, k := range writers {
			all.Go(func() {
				for n := 0; time.Now().Before(end); n++ {
					write(k, fmt.Sprint(i, "-", n))
					time.Sleep(rand.N(150 * time.Millisecond))
				}
			})
		}
		for ; time.Now().Before(end); time.Sleep(4 * time.Millisecond) {
			id := recorder.Invoke(history.Call{Kind: history.Get, Mode: mode.String(), Key: "hot", Level: "eventual"})
			item, err := s.reader.Get(t.Context(), "hot")
			a := history.AnswerOf(item.Proof, err)
			a.Found, a.Value = &item.Found, string(item.Value)
			recorder.Complete(id, a)
		}
		all.Wait()
		time.Sleep(time.Second)

		h, err := lines.History()
		must(t, err)
		full := checker.Run(h, checker.Options{Claims: []string{"outcomes"}}).Staleness[0]
		samples, stale := len(s.events), 0
		for range samples {
			e := <-s.events
			if must(t, e.Err); e.Stale {
				stale++
			}
		}
		got, want := float64(stale)/float64(samples), float64(full.Stale)/float64(full.Reads)
		t.Logf("stale: %.3f of %d samples, and %.3f of all %d reads", got, samples, want, full.Reads)
		// The standard deviation of the difference is 0.016 at most.
		if want < 0.15 || math.Abs(got-want) > 0.08 || samples < full.Reads*4/10 || samples > full.Reads*6/10 {
			t.Error("the samples do not represent the history")
		}
	})
}

func TestConcurrentWriteIsNotStaleness(t *testing.T) {
	inBothModes(t, 1, func(t *testing.T, mode store.Mode, s sampled) {
		s.Slow(s.writerNode+"->"+s.readerNode, 40*time.Millisecond)
		var opts []client.Option
		if mode == store.AP {
			opts = append(opts, client.WithW(store.WAll)) // other replicas have it long before it is acknowledged
		}
		s.read(t, "old") // connects
		for i := range 20 {
			acknowledged := make(chan time.Time)
			go func() { s.put(t, fmt.Sprint(i), opts...); acknowledged <- time.Now() }()
			time.Sleep(time.Duration(i) * 200 * time.Microsecond)
			_, err := s.reader.Get(t.Context(), "k")
			must(t, err)
			const jitter = 400 * time.Microsecond
			at, e := <-acknowledged, <-s.events
			if age := e.Began.Sub(at); e.Err != nil || age.Abs() > jitter && e.Stale != (age > 0) {
				t.Errorf("the read began %v after the acknowledgement: %+v", age, e)
			}
			s.Settle()
		}
	})
}

func TestSamplingDuringFaults(t *testing.T) {
	inBothModes(t, 1, func(t *testing.T, _ store.Mode, s sampled) {
		if e := s.read(t, "old"); e.Stale || e.Err != nil || e.Node != s.readerNode || e.Level != store.Eventual {
			t.Errorf("without a fault: %+v", e)
		}
		s.Isolate(s.readerNode)
		s.put(t, "new")
		time.Sleep(100 * time.Millisecond)
		if e := s.read(t, "old"); !e.Stale || e.Age.Round(10*time.Millisecond) != 100*time.Millisecond {
			t.Errorf("100 ms after the write: %+v", e)
		}
		// A session that had learned of the write from the sample would not be served the old value.
		wantValue(t, s.reader.With(client.At(client.Monotonic)), "k", "old")
		<-s.events

		s.Restart(s.writerNode)
		time.Sleep(time.Second)
		if e := s.read(t, "old"); !e.Stale {
			t.Errorf("after the node has forgotten the write: %+v", e)
		}

		for _, node := range s.Nodes() {
			if node != s.readerNode {
				s.Kill(node)
			}
		}
		began := time.Now()
		wantValue(t, s.reader, "k", "old")
		if took, e := time.Since(began), <-s.events; e.Stale || e.Err == nil || took > 2*time.Millisecond {
			t.Errorf("without the other replicas the read took %v: %+v", took, e)
		}
	})
}

func TestBadSamplingIsInvalid(t *testing.T) {
	observer := client.Observer{Staleness: func(client.StalenessEvent) {}}
	for share, observer := range map[float64]client.Observer{-0.1: observer, 5: observer, math.NaN(): observer, 0.5: {}} {
		_, err := client.Open(t.Context(), client.Config{Seeds: []string{"127.0.0.1:7400"}, SampleStaleness: share, Observe: observer})
		if !errors.Is(err, store.Invalid) {
			t.Errorf("share %v: got %v", share, err)
		}
	}
}
