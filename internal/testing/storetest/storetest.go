// Package storetest checks that implementations of contract.Replica keep the contract of package
// store. It runs the same tests on both engines and on a simple model that keeps its data in a map.
//
// Each test runs on its own group, and its name states a promise of the contract. The tests use
// replicas as a client does: they follow the leader, repeat only writes that were certainly not
// applied, and treat entries and contexts as opaque.
package storetest

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// Config describes the replicas to test.
type Config struct {
	Mode   store.Mode
	Policy store.Policy // of an ap keyspace

	// Open starts a new group and returns its replicas, each on its own node. They are stopped by
	// t.Cleanup. A test may open several groups.
	Open func(t *testing.T) []contract.Replica

	// Depose makes a cp group of at least three replicas elect another leader. It may return before
	// the election has ended. If it is nil, the tests that need it are skipped.
	Depose func(t *testing.T, leader contract.Replica)

	// In runs each test. It may be linktest.Bubble, for virtual time. nil means real time.
	In func(t *testing.T, test func(t *testing.T))
}

// timeLimit is the time limit for a call, which no engine should come close to. quietTime is how
// long a test waits for something that must not happen.
const (
	timeLimit = 20 * time.Second
	quietTime = 200 * time.Millisecond
)

// contractTest is one test of the contract. A zero mode means any mode, and a zero policy any
// policy of registers.
type contractTest struct {
	name   string
	mode   store.Mode
	policy store.Policy
	check  func(g *group)
}

// Run runs all tests for the mode and the policy of cfg.
func Run(t *testing.T, cfg Config) {
	in := cfg.In
	if in == nil {
		in = func(t *testing.T, test func(t *testing.T)) { test(t) }
	}
	for _, l := range slices.Concat(
		plainTests, sessionTests, scanTests, pageTests, levelTests, refusalTests, conditionTests, onceTests, causalTests,
		incrementTests, txnTests, bankTests, leaseTests, ttlTests, expiryTests, watchTests, watchEventTests, watchAPTests, randomTests, typeTests, depsTests,
	) {
		if l.mode != 0 && l.mode != cfg.Mode || l.policy != 0 && (cfg.Mode != store.AP || l.policy != cfg.Policy) {
			continue
		}
		if l.policy == 0 && dataType(cfg.Policy) { // tests of registers only
			continue
		}
		t.Run(l.name, func(t *testing.T) {
			in(t, func(t *testing.T) { l.check(open(t, cfg)) })
		})
	}
}

// group is the client of the tested group.
type group struct {
	*testing.T
	cfg      Config
	replicas []contract.Replica
	home     int // the replica that writes are sent to: on cp the last known leader
}

func open(t *testing.T, cfg Config) *group {
	t.Helper()
	g := &group{T: t, cfg: cfg, replicas: cfg.Open(t)}
	if len(g.replicas) == 0 {
		t.Fatal("Open returned no replica")
	}
	return g
}

// withTimeout returns a context of the test that ends after d.
func (g *group) withTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(g.Context(), d)
}

// retry calls try until it succeeds or returns an error other than NotLeader, Unavailable or
// Overloaded. After timeLimit it returns the last error.
func (g *group) retry(try func(ctx context.Context) error) error {
	ctx, cancel := g.withTimeout(timeLimit)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		switch store.AsError(err).Code {
		case store.NotLeader, store.Unavailable, store.Overloaded:
			g.pause(ctx)
		default:
			return err
		}
	}
}

func (g *group) pause(ctx context.Context) { _ = sleep.For(ctx, 10*time.Millisecond) }

// write sends c to the home replica. If another replica leads, that one becomes the home replica.
func (g *group) write(c store.Command) (result store.Result, err error) {
	err = g.retry(func(ctx context.Context) (err error) {
		result, err = g.replicas[g.home].Write(ctx, c)
		if e := store.AsError(err); e != nil && e.Code == store.NotLeader {
			g.home = g.replicaOf(e.Leader)
		}
		return err
	})
	return result, err
}

func (g *group) readAt(i int, q store.Query) (page store.Page, err error) {
	err = g.retry(func(ctx context.Context) (err error) {
		page, err = g.replicas[i].Read(ctx, q)
		return err
	})
	return page, err
}

// replicaOf returns the index of the replica on the named node. If there is none, it returns the
// one after the home replica.
func (g *group) replicaOf(leader string) int {
	named := slices.IndexFunc(g.replicas, func(r contract.Replica) bool { return r.Status().Node == leader })
	if named >= 0 {
		return named
	}
	return (g.home + 1) % len(g.replicas)
}

// depose makes the group elect another leader, and returns when that leader has applied a write. If
// the group does not support it, it skips the test.
func (g *group) depose() {
	g.Helper()
	if g.cfg.Depose == nil || len(g.replicas) < 3 {
		g.Skip("the leader of this group cannot be made to step down")
	}
	was := g.home
	g.cfg.Depose(g.T, g.replicas[was])
	g.put("deposed", "v")
	if g.home == was {
		g.Fatal("the leader is the same")
	}
}

// do sends a write, which must succeed.
func (g *group) do(c store.Command) store.Result {
	g.Helper()
	result, err := g.write(c)
	if err != nil {
		g.Fatalf("%v %q: %v", c.Op, c.Key, err)
	}
	return result
}

// doAt sends a write to replica i of an ap group. It must succeed.
func (g *group) doAt(i int, c store.Command) store.Result {
	g.Helper()
	there := *g
	there.home = i
	result, err := there.write(c)
	if err != nil {
		g.Fatalf("%v %q at replica %d: %v", c.Op, c.Key, i, err)
	}
	return result
}

func (g *group) put(key, value string) store.Result {
	g.Helper()
	return g.do(store.Command{Op: store.Put, Key: key, Value: []byte(value)})
}

func (g *group) delete(key string) store.Result {
	g.Helper()
	return g.do(store.Command{Op: store.Delete, Key: key})
}

// refused sends a write, which must fail with the code.
func (g *group) refused(code store.Code, c store.Command) store.Result {
	g.Helper()
	result, err := g.write(c)
	g.wantCode(err, code)
	return result
}

// wantCode checks the type and the code of an error.
func (g *group) wantCode(err error, code store.Code) {
	g.Helper()
	if err == nil {
		g.Fatalf("succeeded, want %s", code)
	}
	if e := g.storeError(err); e.Code != code {
		g.Fatalf("got %v, want %s", err, code)
	}
}

// storeError checks that err is a *store.Error and returns it. Clients would get any other error as
// Unknown.
func (g *group) storeError(err error) *store.Error {
	g.Helper()
	e, ok := err.(*store.Error) // a wrapped one would not keep the contract
	if !ok {
		g.Fatalf("error is a %T, want *store.Error: %v", err, err)
	}
	return e
}

// read reads from replica i, which must succeed.
func (g *group) read(i int, q store.Query) store.Page {
	g.Helper()
	page, err := g.readAt(i, q)
	if err != nil {
		g.Fatalf("read of %q at replica %d, level %v: %v", q.Key, i, q.Level.Or(g.cfg.Mode), err)
	}
	if !q.Scan() && len(page.Items) > 1 {
		g.Fatalf("get of %q returned %d items", q.Key, len(page.Items))
	}
	return page
}

// latestLevel returns the level at which a read sees the last write of the same replica.
func (g *group) latestLevel() store.Level { return store.LevelDefault.Or(g.cfg.Mode) }

// holds checks that key has exactly these values, in any order, and returns the page.
func (g *group) holds(key string, values ...string) store.Page {
	g.Helper()
	return g.shows(g.home, store.Query{Key: key, Level: g.latestLevel()}, values...)
}

// shows checks that the read q at replica i returns exactly these values, in any order.
func (g *group) shows(i int, q store.Query, values ...string) store.Page {
	g.Helper()
	page := g.read(i, q)
	got := valuesOf(page)
	want := slices.Clone(values)
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		g.Fatalf("%q at replica %d, level %v: got %q, want %q", q.Key, i, q.Level.Or(g.cfg.Mode), got, want)
	}
	return page
}

// allShow checks that the read q returns exactly these values at every replica.
func (g *group) allShow(q store.Query, values ...string) {
	g.Helper()
	for i := range g.replicas {
		g.shows(i, q, values...)
	}
}

// valuesOf returns the values in the answer to a get.
func valuesOf(page store.Page) []string {
	var values []string
	for _, item := range page.Items {
		for _, v := range item.Values {
			values = append(values, string(v))
		}
	}
	return values
}

// scanAll returns the items of all pages of q.
func (g *group) scanAll(i int, q store.Query) []store.Item {
	g.Helper()
	const most = 1000
	var items []store.Item
	for range most {
		page := g.read(i, q)
		if len(page.Items) > q.Limit {
			g.Fatalf("a page has %d items, the limit was %d", len(page.Items), q.Limit)
		}
		items = append(items, page.Items...)
		if page.Next == "" {
			return items
		}
		q.Page = page.Next
	}
	g.Fatalf("scan %+v: no end after %d pages and %d items", q, most, len(items))
	return nil
}

// sessionLevels returns the levels at which a read covers the entry of its session.
func (g *group) sessionLevels() []store.Level {
	levels := []store.Level{store.Bounded, store.Monotonic, store.ReadYourWrites, store.Causal, store.Quorum, store.LevelDefault}
	if g.cfg.Mode == store.CP {
		levels = append(levels, store.Strong)
	}
	return levels
}

// at returns a get of key at a level. For bounded reads the bound is timeLimit.
func at(level store.Level, key string, after store.Entry) store.Query {
	q := store.Query{Key: key, Level: level, After: after}
	if level == store.Bounded {
		q.Bound = timeLimit
	}
	return q
}
