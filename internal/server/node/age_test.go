package node_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// agingCluster is a cluster of three nodes whose logs fill quickly. Each keyspace has one long-lived session.
type agingCluster struct {
	*localcluster.Memory
	t         *testing.T
	keyspaces []client.KeyspaceConfig
	sessions  map[string]*client.Session
	age       int
}

func newAgingCluster(t *testing.T, groups uint32, policies ...store.Policy) *agingCluster {
	const logBytes = 4 << 10
	m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 3, Seed: 1, Latency: 500 * time.Microsecond, Storage: node.Storage{
		CausalLog: logBytes, Compaction: cp.Compaction{Bytes: logBytes, History: logBytes},
	}})
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	c := &agingCluster{Memory: m, t: t, keyspaces: []client.KeyspaceConfig{{Name: "cp", Mode: store.CP}}, sessions: map[string]*client.Session{}}
	for _, policy := range policies {
		for _, d := range []store.Durability{store.Fsync, store.OS, store.Memory} {
			c.keyspaces = append(c.keyspaces, client.KeyspaceConfig{Name: fmt.Sprint(policy, "-", d), Mode: store.AP, Groups: groups, Policy: policy, Durability: d})
		}
	}
	c.at("n1", func(cl *client.Client) {
		for _, k := range c.keyspaces {
			must(t, second(cl.CreateKeyspace(t.Context(), k)))
			c.sessions[k.Name] = cl.NewSession()
		}
	})
	return c
}

func (c *agingCluster) at(name string, do func(*client.Client)) {
	cl, err := c.Client(c.t.Context(), name)
	must(c.t, err)
	defer cl.Close()
	do(cl)
}

// write changes keys in the way that suits the keyspace, replacing their values.
func (c *agingCluster) write(cl *client.Client, k client.KeyspaceConfig, ttl time.Duration, keys ...string) {
	c.t.Helper()
	keyspace, in := cl.Keyspace(k.Name), client.In(c.sessions[k.Name])
	var commands []store.Command
	for _, key := range keys {
		command := store.Command{Op: store.Put, Key: key, Value: []byte("value"), TTL: ttl}
		switch {
		case k.Policy == store.Counter:
			command = store.Command{Op: store.Increment, Key: key, Delta: 1}
		case k.Policy.Fields():
			command.Field, command.Value = "field", nil
		case k.Policy == store.Siblings:
			item, err := keyspace.Get(c.t.Context(), key, in)
			must(c.t, err)
			command.Context = item.Context
		}
		commands = append(commands, command)
	}
	done, err := keyspace.Batch(c.t.Context(), commands, in)
	must(c.t, err)
	for _, d := range done {
		must(c.t, d.Err)
	}
}

func numberedKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// restartAndWrite restarts a node, and writes to the key "hot" of each keyspace there.
func (c *agingCluster) restartAndWrite(name string, kill bool) {
	c.t.Helper()
	time.Sleep(500 * time.Millisecond) // earlier writes spread
	if kill {
		must(c.t, c.Kill(c.t.Context(), name))
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	must(c.t, c.Restart(ctx, name))
	c.at(name, func(cl *client.Client) {
		for _, k := range c.keyspaces {
			c.write(cl, k, 0, "hot")
		}
	})
}

// ageTo repeats everything that leaves the live data as it is.
func (c *agingCluster) ageTo(age int) {
	ctx := c.t.Context()
	for ; c.age < age; c.age++ {
		for _, name := range c.Nodes() {
			c.restartAndWrite(name, c.age%2 == 0)
		}
		replaced := c.Nodes()[2]
		must(c.t, second(c.Add(ctx, "")))
		must(c.t, second(c.Remove(ctx, replaced, false, func(string) {})))
		c.at("n1", func(cl *client.Client) {
			temporary := client.KeyspaceConfig{Name: fmt.Sprint("temporary", c.age), Mode: store.AP}
			must(c.t, second(cl.CreateKeyspace(ctx, temporary)))
			c.sessions[temporary.Name] = cl.NewSession()
			for _, k := range append(slices.Clip(c.keyspaces), temporary) {
				c.write(cl, k, 0, numberedKeys(fmt.Sprint("old/deleted", c.age, "/"), 30)...)
				must(c.t, second(cl.Keyspace(k.Name).DeletePrefix(ctx, "old/deleted", client.In(c.sessions[k.Name]))))
				if k.Policy != store.Counter {
					c.write(cl, k, time.Second, numberedKeys(fmt.Sprint("old/expired", c.age, "/"), 10)...)
				}
			}
			must(c.t, cl.DeleteKeyspace(ctx, temporary.Name))
		})
		time.Sleep(10 * time.Second)
	}
}

// sum adds a count over the engines of n1.
func (c *agingCluster) sum(count func(*engine.Engine) uint64) (sum uint64) {
	n, err := c.Node("n1")
	must(c.t, err)
	for _, e := range n.(*node.Node).Engines() {
		sum += count(e)
	}
	return sum
}

// during returns how much a count grows during a call of do.
func (c *agingCluster) during(count func(*engine.Engine) uint64, do func()) uint64 {
	before := c.sum(count)
	do()
	return c.sum(count) - before
}

func rowsRead(e *engine.Engine) uint64 { return e.Figures().Reads }

// stored counts the bytes of all rows of a group.
func (c *agingCluster) stored(group store.GroupID) uint64 {
	return c.sum(func(e *engine.Engine) (bytes uint64) {
		for kind := byte('A'); kind <= 'z'; kind++ {
			var err error
			view := e.Space(group, kind).View()
			for key, value := range view.Scan(nil, []byte{0xff}, &err) {
				bytes += uint64(len(key) + len(value))
			}
			view.Close()
			must(c.t, err)
		}
		return bytes
	})
}

// logged returns a count of the bytes that an ap group has ever logged.
func (c *agingCluster) logged(group store.GroupID) func(*engine.Engine) uint64 {
	return func(e *engine.Engine) uint64 {
		var self logpb.Vector
		row, _, err := e.Space(group, 'a').Get([]byte{'m'})
		must(c.t, err)
		must(c.t, proto.Unmarshal(row, &self))
		return self.GetBytes()
	}
}

// largestRecentEntry returns the size of the largest of the last entries in a Raft log.
func (c *agingCluster) largestRecentEntry(group store.GroupID) uint64 {
	time.Sleep(100 * time.Millisecond) // n1 may be a follower
	return c.sum(func(e *engine.Engine) (size uint64) {
		var err error
		view, left := e.Space(group, 'l').View(), 5
		defer view.Close()
		for _, entry := range view.ScanBack(nil, []byte{0xff}, &err) {
			if size, left = max(size, uint64(len(entry))), left-1; left == 0 {
				break
			}
		}
		must(c.t, err)
		return size
	})
}

const catalogBytes = "catalog: bytes stored"

// measureCosts returns counts by name.
func (c *agingCluster) measureCosts() map[string]uint64 {
	const calls = 20
	costs := map[string]uint64{}
	c.restartAndWrite("n1", false)
	time.Sleep(15 * time.Second)
	costs["node: rows read since its start"] = c.sum(rowsRead)
	costs["node: rows read for a peer's start"] = c.during(rowsRead, func() {
		c.restartAndWrite("n2", false)
		time.Sleep(25 * time.Second)
	})
	costs[catalogBytes] = c.stored(contract.CatalogGroup)
	c.at("n1", func(cl *client.Client) {
		for _, k := range c.keyspaces {
			group, _ := c.GroupOf(k.Name, "hot")
			scan := func() {
				page, err := cl.Keyspace(k.Name).Read(c.t.Context(), store.Query{Prefix: "old/", Limit: 1}, client.In(c.sessions[k.Name]))
				if err != nil || len(page.Items) > 0 {
					c.t.Fatalf("%s has the deleted keys %v, %v", k.Name, page.Items, err)
				}
			}
			scan() // the first calls clean up
			c.write(cl, k, 0, "hot")
			costs[k.Name+": rows read by a scan"] = c.during(rowsRead, scan)
			costs[k.Name+": log bytes of a write"] = c.during(c.logged(group), func() {
				for range calls {
					c.write(cl, k, 0, "hot")
				}
			}) / calls
			if k.Mode == store.CP {
				costs[k.Name+": log bytes of a write"] = c.largestRecentEntry(group)
			}
			costs[k.Name+": token size"] = uint64(len(c.sessions[k.Name].Token()))
			costs[k.Name+": bytes stored"] = c.stored(group)
		}
	})
	return costs
}

func TestCostDoesNotGrowWithAge(t *testing.T) {
	linktest.Long(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := newAgingCluster(t, 1, store.LWW, store.Siblings, store.Counter, store.Set, store.Map)
		c.at("n1", func(cl *client.Client) {
			for _, k := range c.keyspaces {
				c.write(cl, k, 0, numberedKeys("live/", 300)...)
			}
		})
		time.Sleep(5 * time.Second) // the other members need snapshots
		c.ageTo(1)
		young := c.measureCosts()
		c.ageTo(10)
		old := c.measureCosts()

		for _, name := range slices.Sorted(maps.Keys(young)) {
			limit := young[name]*3/2 + 4
			if name == catalogBytes { // the manual says why each start leaves a record
				const starts, recordBytes = 9*4 + 2, 36
				limit = young[name] + starts*recordBytes*uint64(len(c.keyspaces))
			}
			if t.Logf("%-40s %7d %7d", name, young[name], old[name]); old[name] > limit {
				t.Errorf("%s: want at most %d", name, limit)
			}
		}
	})
}

// One session uses all keyspaces, so their groups depend on each other.
func TestThousandsOfStartsWhileAMemberIsDown(t *testing.T) {
	linktest.Long(t)
	linktest.Bubble(t, func(t *testing.T) {
		const starts = 3000
		c := newAgingCluster(t, 1, store.Counter)
		for name := range c.sessions {
			c.sessions[name] = c.sessions["cp"]
		}
		must(t, c.Kill(t.Context(), "n1"))

		for i := range starts {
			c.restartAndWrite(c.Nodes()[1+i%2], i%3 == 0)
		}
		c.restartAndWrite("n1", false)
		time.Sleep(time.Minute)

		c.at("n1", func(cl *client.Client) {
			for _, k := range c.keyspaces[1:] {
				c.write(cl, k, 0, "hot")
				items, err := c.Peek("n1", k.Name, "hot")
				must(t, err)
				if got := items[0]; string(got.Values[0]) != fmt.Sprint(starts+2) || len(got.Siblings) > 4 {
					t.Errorf("%s has the value %s in %d siblings", k.Name, got.Values[0], len(got.Siblings))
				}
			}
		})
	})
}
