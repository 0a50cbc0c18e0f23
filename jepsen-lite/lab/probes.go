package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/teaching/anomaly"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// waitLimit is how long a probe waits by default.
const waitLimit = 10 * time.Second

func ready(ctx context.Context, c *call) (any, error) {
	return c.world.await(ctx, c.time("within", waitLimit), c.world.notReady) == "", nil
}

func converged(ctx context.Context, c *call) (any, error) {
	k, err := c.keyspace(c.text("keyspace"))
	if err != nil {
		return nil, err
	}
	_, equal, err := workload.Dump(ctx, c.world.cluster, []shard.Keyspace{k}, c.time("within", waitLimit), history.NewRecorder(io.Discard))
	return equal, err
}

func leader(ctx context.Context, c *call) (any, error) {
	among := c.world.cluster.Nodes()
	if words := listed(c.given["among"]); len(words) > 0 {
		var err error
		if among, err = c.world.nodes(ctx, words); err != nil {
			return nil, err
		}
	}
	found, not := "", c.text("not")
	c.world.await(ctx, c.time("within", waitLimit), func(ctx context.Context) string {
		if found = c.world.leader(ctx, c.text("keyspace"), among); found == "" || found == not {
			found = ""
			return "nobody leads"
		}
		return ""
	})
	return found, nil
}

// replicas returns the values that each node holds for the key in its own copy. Nodes that do not
// answer are left out.
func replicas(ctx context.Context, c *call) (any, error) {
	name, key := c.splitKey()
	k, err := c.keyspace(name)
	if err != nil {
		return nil, err
	}
	out := map[string]any{}
	for _, node := range k.Members(k.Shard(key)) {
		if values, err := c.world.valuesAt(ctx, node, k, key); err == nil {
			out[node] = values
		}
	}
	return out, nil
}

// valuesAt returns the values of the key in the replica of one node. It reads the dump of the
// replica page by page until it finds the key.
func (w *world) valuesAt(ctx context.Context, node string, k shard.Keyspace, key string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	values := []string{}
	for from, begun := "", false; from != "" || !begun; begun = true {
		request := &kvpb.DumpRequest{KeyspaceId: k.ID, Shard: k.Shard(key), From: from, Limit: store.MaxPage}
		page, err := clusterstate.Call(ctx, w.cluster, node, statusTimeout, kvpb.AdminClient.Dump, request)
		if err != nil {
			return nil, err
		}
		for _, item := range page.GetItems() {
			if item.GetKey() != key {
				continue
			}
			for _, v := range item.GetValues() {
				values = append(values, string(v))
			}
			return values, nil
		}
		from = page.GetNext()
	}
	return values, nil
}

func status(ctx context.Context, c *call) (any, error) {
	nodes, err := c.targets(ctx)
	if err != nil {
		return nil, err
	}
	s, err := c.world.status(ctx, nodes[0])
	if err != nil {
		e := storeerr.Copy(err)
		if e.Code == store.Unknown { // a status request changes nothing, so its outcome is never unknown
			e.Code = store.Unavailable
		}
		fields := commonFields(store.Proof{}, e)
		return fields, nil
	}
	leads := []string{}
	for _, r := range s.GetReplicas() {
		if r.GetRole() == "leader" && r.GetKeyspace() != contract.CatalogName {
			leads = append(leads, r.GetKeyspace())
		}
	}
	return map[string]any{"outcome": "ok", "node": nodes[0], "ready": s.GetReady(), "reasons": s.GetReasons(), "hears": aliveMembers(s), "leads": leads}, nil
}

func sleepFor(ctx context.Context, c *call) (any, error) {
	return nil, sleep.For(ctx, c.time("for", 0))
}

func elapsed(_ context.Context, c *call) (any, error) {
	ended, err := c.since("elapsed")
	if err != nil {
		return nil, err
	}
	return format.Milliseconds(time.Since(ended)), nil
}

// since returns when the activity in the argument since has finished. It returns Invalid if it has not.
func (c *call) since(function string) (time.Time, error) {
	ended, ok := c.endOf(c.text("since"))
	if !ok {
		return ended, &store.Error{Code: store.Invalid, Op: function, Msg: fmt.Sprintf("no activity %q has finished", c.text("since"))}
	}
	return ended, nil
}

func await(ctx context.Context, c *call) (any, error) {
	b := c.inBackground(c.text("activity"))
	if b == nil {
		return nil, &store.Error{Code: store.Invalid, Op: "await", Msg: fmt.Sprintf("no activity %q runs in the background", c.text("activity"))}
	}
	ctx, cancel := context.WithTimeout(ctx, c.time("within", waitLimit))
	defer cancel()
	select {
	case <-b.done:
	case <-ctx.Done():
		return nil, contract.Expired(ctx, c.text("activity"))
	}
	if b.result.Status == failed {
		return nil, fmt.Errorf("%s: %s", c.text("activity"), b.result.Exception)
	}
	return b.result.Output, nil
}

func load(ctx context.Context, c *call) (any, error) {
	k, err := c.keyspace(c.text("keyspace"))
	if err != nil {
		return nil, err
	}
	stats, err := workload.Run(ctx, c.world.cluster, workload.Config{
		Workload: c.text("workload"), Keyspaces: []shard.Keyspace{k}, Duration: c.time("for", 0),
		Clients: int(c.number("clients", 10)), Rate: c.number("rate", 100), Seed: 1,
	}, c.world.rec)
	return map[string]any{"ok": stats.OK, "conflicts": stats.Conflicts, "failed": stats.Failed - stats.Conflicts, "unknown": stats.Unknown, "dropped": stats.Dropped}, err
}

// judge runs the checkers on the history so far. It sets no minimum number of operations, because a
// lesson makes only a few.
func judge(ctx context.Context, c *call) (any, error) {
	if model := c.text("model"); model != "" {
		return c.world.findAnomaly(anomaly.Model(model))
	}
	if c.boolean("dump") {
		var all []shard.Keyspace
		for _, name := range sortedNames(c.world.keyspaces) {
			all = append(all, c.world.keyspaces[name])
		}
		if _, _, err := workload.Dump(ctx, c.world.cluster, all, createTimeout, c.world.rec); err != nil {
			return nil, err
		}
	}
	h, err := c.world.history.History()
	if err != nil {
		return nil, err
	}
	rep := check.Run(h, check.Options{Claims: listed(c.given["claims"]), Floor: new(0)})
	// Copies of released lessons name session claims that they do not test. The other claims then decide.
	untested := func(r check.Result) bool { return r.Reason == check.UntestedSession }
	if tested := slices.DeleteFunc(slices.Clone(rep.Checkers), untested); len(rep.Checkers)-len(tested) < len(listed(c.given["claims"])) {
		rep.Verdict = check.Worst(tested)
	}
	verdicts, sentences := map[string]any{}, []string{}
	for _, r := range rep.Checkers {
		verdicts[r.Name] = string(r.Verdict)
		if r.Verdict != check.Pass {
			sentences = append(sentences, r.Name+": "+r.Sentence)
		}
	}
	return map[string]any{"verdict": string(rep.Verdict), "checkers": verdicts, "operations": len(h.Ops), "sentences": sentences}, nil
}

// findAnomaly holds the operations since the last clear against a model.
func (w *world) findAnomaly(model anomaly.Model) (any, error) {
	w.mu.Lock() // invoke holds it while it records and names an operation
	h, err := w.history.History()
	names, since := maps.Clone(w.names), w.cleared
	w.mu.Unlock()
	if err != nil && !errors.Is(err, history.ErrEmpty) {
		return nil, err
	}
	finding, err := anomaly.CheckSince(h, names, model, since)
	if err != nil {
		return nil, err
	}
	return finding, nil
}
