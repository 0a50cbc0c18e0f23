package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

func TestChoose(t *testing.T) {
	const no = absent
	for name, c := range map[string]struct {
		kind  kind
		loads [roles]load // of first, bulk, bypass and control
		want  choice
	}{
		"a get needs one connection":            {get, [roles]load{free, no, no, no}, choice{use: first}},
		"a small call needs one connection":     {small, [roles]load{free, no, no, no}, choice{use: first}},
		"a get returns to first":                {get, [roles]load{free, free, free, free}, choice{use: first}},
		"a large call does not wait for a dial": {large, [roles]load{free, no, no, no}, choice{use: first, dial: true}},
		"nor does a burst":                      {large, [roles]load{busy, no, no, no}, choice{use: first, dial: true}},
		"unless the link is narrow":             {large, [roles]load{blocked, no, no, no}, choice{first, true, true}},
		"large calls stay together":             {large, [roles]load{free, blocked, free, free}, choice{use: bulk}},
		"a large call alone causes no dial":     {get, [roles]load{loaded, no, no, no}, choice{use: first}},
		"a get borrows an idle bulk":            {get, [roles]load{loaded, free, no, no}, choice{use: bulk}},
		"a backlog causes a dial":               {get, [roles]load{busy, no, no, no}, choice{use: first, dial: true}},
		"a long backlog is worth waiting":       {get, [roles]load{blocked, no, no, no}, choice{first, true, true}},
		"also beside a new large call":          {get, [roles]load{blocked, loaded, no, no}, choice{bulk, true, true}},
		"but not beside a free connection":      {get, [roles]load{blocked, free, no, no}, choice{use: bulk, dial: true}},
		"a get passes a transfer":               {get, [roles]load{blocked, blocked, free, no}, choice{use: bypass}},
		"a get never uses control":              {get, [roles]load{blocked, blocked, blocked, free}, choice{use: first}},
		"a small call passes gets":              {small, [roles]load{blocked, blocked, blocked, free}, choice{use: control}},
		"a small call waits for control":        {small, [roles]load{blocked, no, blocked, no}, choice{first, true, true}},
		"a keep-alive dials control":            {keepAlive, [roles]load{free, no, no, no}, choice{use: first, dial: true}},
		"a keep-alive stays there":              {keepAlive, [roles]load{free, no, no, free}, choice{use: control}},
	} {
		if got := choose(c.kind, func(r role) load { return c.loads[r] }); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestClassify(t *testing.T) {
	put := func(size int) Exchange { return Exchange{Request: &kvpb.WriteRequest{Value: make([]byte, size)}} }
	getOf := func(size int) Exchange { return Exchange{Request: &kvpb.ReadRequest{Key: "k"}, Expected: size} }
	for name, c := range map[string]struct {
		x       Exchange
		others  int64
		hasBulk bool
		want    kind
		unary   bool
	}{
		"lone put at the limit":    {x: put(stall.Large), want: small},
		"lone put above it":        {x: put(stall.Large + 1), want: large},
		"one of many at the limit": {x: put(minSmall), others: 100, want: small},
		"one of many above it":     {x: put(minSmall + 1), others: 100, want: large},
		"lone put beside bulk":     {x: put(stall.Large), hasBulk: true, want: large},
		"very large put":           {x: put(maxShared + 1), want: large, unary: true},
		"keep-alive":               {x: Exchange{Request: &kvpb.WriteRequest{Op: kvpb.Op_OP_KEEP_ALIVE}}, want: keepAlive},
		"get of an absent key":     {x: getOf(0), want: get},
		"large get":                {x: getOf(stall.Large + 1), want: large},
		"lone get of any size":     {x: getOf(-1), want: get, unary: true},
		"many gets of any size":    {x: getOf(-1), others: 1, want: get},
		"page":                     {x: Exchange{Request: &kvpb.ReadRequest{Limit: 10}}, want: large, unary: true},
		"first page of keys":       {x: Exchange{Request: &kvpb.ReadRequest{Limit: 10, KeysOnly: true}}, want: get},
	} {
		if got, unary := classify(&c.x, c.others, func() bool { return c.hasBulk }); got != c.want || unary != c.unary {
			t.Errorf("%s: got %v, %v; want %v, %v", name, got, unary, c.want, c.unary)
		}
	}
}

// hangDials makes later dials hang, and returns their count.
func (l *line) hangDials() *atomic.Int64 {
	dials := new(atomic.Int64)
	l.conns.cfg.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
		dials.Add(1)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return dials
}

func TestLargeCallsDoNotWaitForADial(t *testing.T) {
	onLine(t, func(t *testing.T, l *line) {
		dials := l.hangDials()
		l.node.value = make([]byte, 100_000)
		began := time.Now()
		for range 3 {
			if _, r, err := l.get(t.Context()); err != nil || len(r.GetItems()) != 1 {
				t.Fatal(err, r.GetError())
			}
			if _, r, err := l.put(t.Context(), l.node.value); err != nil || r.GetError() != nil {
				t.Fatal(err, r.GetError())
			}
		}
		synctest.Wait()
		if took := time.Since(began); took != 0 || dials.Load() != 1 {
			t.Errorf("the calls took %v and %d dials, want no time and one dial", took, dials.Load())
		}
	})
}

func TestCallOnABlockedConnectionWaitsForADialWithinLimits(t *testing.T) {
	onLine(t, func(t *testing.T, l *line) {
		l.hangDials()
		l.largeCalls.Add(1)
		since := time.Now()
		l.largeSince.Store(&since)
		waitOfPut := func() time.Duration {
			time.Sleep(time.Second)
			l.Transfers.Note()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			began := time.Now()
			if _, _, err := l.put(ctx, nil); err != nil {
				t.Fatal(err)
			}
			return time.Since(began)
		}
		if took := waitOfPut(); took != time.Second {
			t.Errorf("the put waited %v, want half of its timeout", took)
		}
		time.Sleep(10 * time.Second)
		if took := waitOfPut(); took != 0 {
			t.Errorf("the put waited %v after a dial had failed", took)
		}
	})
}

func TestExtraConnectionToAnotherNodeIsNotUsed(t *testing.T) {
	for node, want := range map[string]bool{"n1": true, "n2": false} {
		onLine(t, func(t *testing.T, l *line) {
			l.node.topology.Node = node
			if _, _, err := l.put(t.Context(), make([]byte, store.MaxValue)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := l.connAs(bulk).usable(); got != want {
				t.Errorf("%s has the address of n1: usable is %v", node, got)
			}
		})
	}
}
