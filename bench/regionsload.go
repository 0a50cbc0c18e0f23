package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const (
	regionRate    = 40              // calls a second of one client
	regionTimeout = 2 * time.Second // of a call; the default of dialkv's client
	regionWarmUp  = 2 * time.Second
	// putSamples is so large that a single stall of the disk does not decide the p99.
	putSamples = 3000
)

// regionRun measures one row about regions on one system.
type regionRun struct {
	samples
	system regional
	dir    string        // of the servers' data
	time   time.Duration // of a load
	rounds int
	remark string // follows the title
	causes string // of the slow calls, if they were recorded
}

// arrivals starts calls at random times for the duration, whether or not earlier ones have returned, and waits for them.
func arrivals(ctx context.Context, d time.Duration, call func(context.Context)) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for due, end := time.Now(), time.Now().Add(d); due.Before(end) && sleep.For(ctx, time.Until(due)) == nil; {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), regionTimeout)
			defer cancel()
			call(ctx)
		})
		due = due.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / regionRate))
	}
}

// regionRequest is the request of the rows that etcd also has.
var regionRequest = request{key: key(256, 0), value: make([]byte, 256)}

// record makes a call, and adds its duration or its error to the samples.
func (r *regionRun) record(limit time.Duration, call func() error) {
	if began := time.Now(); !r.failed(call()) {
		r.add(time.Since(began), limit)
	}
}

// withClient calls use with a warm connection, so many regions away from the leader.
func (r *regionRun) withClient(ctx context.Context, away int, use func(conn connection, leader int) error) error {
	leader, err := r.system.leaderRegion(ctx)
	if err != nil {
		return err
	}
	conn, err := r.system.connectIn(ctx, (leader+away)%regions)
	if err != nil {
		return err
	}
	defer conn.close()
	arrivals(ctx, regionWarmUp, func(ctx context.Context) { _ = conn.put(ctx, regionRequest) })
	return use(conn, leader)
}

// steady measures calls of one kind. Their limit is a round trip to the leader, and one from there to a follower.
func (r *regionRun) steady(ctx context.Context, away int, call func(connection, context.Context, request) error) error {
	return r.withClient(ctx, away, func(conn connection, _ int) error {
		arrivals(ctx, r.time, func(ctx context.Context) {
			r.record(time.Duration(away+1)*roundTrip, func() error { return call(conn, ctx, regionRequest) })
		})
		return nil
	})
}

// putAtLeader makes putSamples puts, and records what the slow ones have waited for.
func (r *regionRun) putAtLeader(ctx context.Context) error {
	return r.withClient(ctx, 0, func(conn connection, _ int) error {
		load, enough := context.WithCancel(ctx)
		defer enough()
		calls := make([]span, putSamples)
		var started atomic.Int64
		stop := recordStalls(ctx, r.dir)
		arrivals(load, 2*putSamples*time.Second/regionRate, func(ctx context.Context) {
			n := started.Add(1)
			if n > putSamples {
				enough()
				return
			}
			began := time.Now()
			r.record(roundTrip, func() error { return conn.put(ctx, regionRequest) })
			calls[n-1] = span{began, time.Now()}
		})
		machine, err := stop()
		r.causes = machine.explain(calls, roundTrip)
		return err
	})
}

func (r *regionRun) getAtLeader(ctx context.Context) error   { return r.steady(ctx, 0, connection.get) }
func (r *regionRun) getAtFollower(ctx context.Context) error { return r.steady(ctx, 1, connection.get) }

func (r *regionRun) putAfterIdle(ctx context.Context) error {
	return r.withClient(ctx, 0, func(conn connection, _ int) error {
		err := sleep.For(ctx, 23*time.Second)
		ctx, cancel := context.WithTimeout(ctx, regionTimeout)
		defer cancel()
		r.record(roundTrip, func() error { return conn.put(ctx, regionRequest) })
		return err
	})
}

// putAnyKey puts a random key, and returns the node that has taken it.
func putAnyKey(ctx context.Context, c *client.Client, keyspace string) (node string, err error) {
	result, err := c.Keyspace(keyspace).Put(ctx, key(256, rand.IntN(usualKeys)), regionRequest.value)
	return result.Proof.Node, err
}

// localPutAfterCP runs in the farthest region, whose follower learns of commits last.
func (r *regionRun) localPutAfterCP(ctx context.Context) error {
	return r.withClient(ctx, 2, func(conn connection, _ int) error {
		arrivals(ctx, r.time, func(ctx context.Context) {
			if r.failed(conn.put(ctx, regionRequest)) {
				return
			}
			r.record(roundTrip, func() error {
				_, err := putAnyKey(ctx, conn.(dialkvConnection).clients[0], "ap")
				return err
			})
		})
		return nil
	})
}

func (r *regionRun) firstGet(ctx context.Context) error {
	for i := range 10 * regions {
		c, err := r.system.(*regionalDialkv).open(ctx, i%regions)
		if err != nil {
			return err
		}
		r.record(roundTrip, func() error {
			_, err := c.Keyspace("ap").Get(ctx, regionRequest.key)
			return err
		})
		_ = c.Close()
	}
	return nil
}

// putIntoGroups runs a client in each region. Each cp put follows an ap put of the same session.
func (r *regionRun) putIntoGroups(ctx context.Context) error {
	d := r.system.(*regionalDialkv)
	if err := d.createKeyspaces(ctx, "16", 16); err != nil {
		return err
	}
	var clients sync.WaitGroup
	defer clients.Wait()
	for region := range regions {
		c, err := d.open(ctx, region)
		if err != nil {
			return err
		}
		clients.Go(func() {
			defer c.Close()
			arrivals(ctx, 3*regionWarmUp, func(ctx context.Context) { putPair(ctx, c, region, new(samples)) })
			arrivals(ctx, r.time, func(ctx context.Context) { putPair(ctx, c, region, &r.samples) })
		})
	}
	return nil
}

func putPair(ctx context.Context, c *client.Client, region int, s *samples) {
	if _, err := putAnyKey(ctx, c, "ap16"); s.failed(err) {
		return
	}
	began := time.Now()
	switch leader, err := putAnyKey(ctx, c, "cp16"); {
	case s.failed(err):
	case leader == nodeName(region):
		s.add(time.Since(began), roundTrip)
	default:
		s.add(time.Since(began), 2*roundTrip)
	}
}

// stopLeader measures handovers. Their limit is a message to the successor, its election, and its first commit.
func (r *regionRun) stopLeader(ctx context.Context) error {
	for range r.rounds {
		err := r.withClient(ctx, 1, func(conn connection, leader int) error {
			gap, err := r.longestGap(ctx, conn, 2*time.Second, func() error { return r.system.signal(leader, syscall.SIGTERM) })
			if err != nil {
				return err
			}
			r.add(gap, roundTrip*5/2)
			return errors.Join(r.system.respawn(ctx, leader), sleep.For(ctx, regionWarmUp))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// electionsPerRound is how often loseLeader pauses the leader in each round.
const electionsPerRound = 7

// loseLeader measures elections. Their limit is the time that docs/guarantees.md gives for noticing the loss and for one
// campaign. A failed campaign leaves no trace in the term, so it is recognized by its duration.
func (r *regionRun) loseLeader(ctx context.Context) error {
	const timeout = 300 * time.Millisecond
	far := slices.Max(unequalDistances[:])
	notice, campaign := timeout+2*far, timeout+4*far
	repeated := 0
	for range r.rounds * electionsPerRound {
		err := r.withClient(ctx, 1, func(conn connection, leader int) error {
			gap, err := r.longestGap(ctx, conn, 0, func() error { return r.system.signal(leader, syscall.SIGSTOP) })
			if r.add(gap, notice+campaign); gap > notice+2*campaign {
				repeated++
			}
			return errors.Join(err, r.system.signal(leader, syscall.SIGCONT))
		})
		if err != nil {
			return err
		}
	}
	r.remark = fmt.Sprintf(" (%d as long as two campaigns)", repeated)
	return nil
}

// longestGap causes a fault during puts, and returns the longest time between two acknowledgments. It ends when a put
// succeeds that began more than observe after the fault.
func (r *regionRun) longestGap(ctx context.Context, conn connection, observe time.Duration, fault func() error) (gap time.Duration, err error) {
	const faultAfter, margin = 300 * time.Millisecond, 200 * time.Millisecond
	load, recovered := context.WithCancel(ctx)
	defer recovered()
	faulted := make(chan error, 1)
	time.AfterFunc(faultAfter, func() { faulted <- fault() })
	var mu sync.Mutex
	last := time.Now().Add(faultAfter)
	end := last.Add(observe + margin)
	arrivals(load, patience, func(ctx context.Context) {
		began := time.Now()
		if r.failed(conn.put(ctx, regionRequest)) {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if load.Err() == nil {
			gap, last = max(gap, time.Since(last)), time.Now()
		}
		if began.After(end) {
			recovered()
		}
	})
	if err = <-faulted; err == nil && load.Err() == nil {
		err = fmt.Errorf("writes have not resumed within %v", patience)
	}
	return gap, err
}
