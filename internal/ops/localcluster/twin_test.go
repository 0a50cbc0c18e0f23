package localcluster_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// twinCase is a keyspace, and the layout from which its twin migrates.
type twinCase struct {
	cfg        client.KeyspaceConfig
	fromMode   store.Mode
	fromGroups uint32
}

func TestMigratedKeyspaceBehavesLikeItsTwin(t *testing.T) {
	compareTwins(t, twinCase{client.KeyspaceConfig{Mode: store.CP, Groups: 2}, store.CP, 1}, 1)
}

func TestTwinsOfEveryKind(t *testing.T) {
	linktest.Long(t)
	type config = client.KeyspaceConfig
	for name, tc := range map[string]twinCase{
		"cp":           {config{Mode: store.CP, Groups: 3, Replicas: 1}, store.CP, 2},
		"cp, merged":   {config{Mode: store.CP, Groups: 1}, store.CP, 3},
		"to cp":        {config{Mode: store.CP, Groups: 2}, store.AP, 2},
		"to ap":        {config{Mode: store.AP, Groups: 3, Replicas: 1}, store.CP, 1},
		"siblings":     {config{Mode: store.AP, Policy: store.Siblings, Groups: 2, Replicas: 1}, store.AP, 3},
		"ap in memory": {config{Mode: store.AP, Durability: store.Memory, Groups: 4}, store.AP, 1},
	} {
		seed := rand.Uint64()
		t.Run(name, func(t *testing.T) { compareTwins(t, tc, seed) })
	}
}

// compareTwins runs the same operations in two clusters, of which one migrates its keyspace.
func compareTwins(t *testing.T, tc twinCase, seed uint64) {
	var created, migrated []string
	linktest.Bubble(t, func(t *testing.T) { created = runTwin(t, tc, tc.cfg.Mode, tc.cfg.Groups, seed) })
	linktest.Bubble(t, func(t *testing.T) { migrated = runTwin(t, tc, tc.fromMode, tc.fromGroups, seed) })
	for i := range min(len(created), len(migrated)) {
		if t.Log(created[i]); created[i] != migrated[i] {
			t.Fatalf("with seed %d, the migrated keyspace differs in the last result:\n%s", seed, migrated[i])
		}
	}
}

// twin records the results of operations on the keyspace jobs. It leaves out revisions, lease IDs and contexts.
type twin struct {
	*site
	rng     *rand.Rand
	secret  string // of the user worker
	results []string
}

var twinKeys = []string{"a/1", "a/2", "a/3", "a/4", "b/1", "b/2", "b/3", "b/4"}

func runTwin(t *testing.T, tc twinCase, mode store.Mode, groups uint32, seed uint64) []string {
	w := &twin{site: &site{Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Certs: true}), t: t}, rng: rand.New(rand.NewPCG(seed, 0))}
	cfg := tc.cfg
	cfg.Name, cfg.Mode, cfg.Groups, cfg.Quota = "jobs", mode, groups, 8<<10
	c := w.client()
	k, err := c.CreateKeyspace(w.ctx(), cfg)
	w.must(nil, err)
	w.must(w.admin().SetUser(w.ctx(), &kvpb.SetUserRequest{Name: "worker"}))
	token, err := w.admin().AddToken(w.ctx(), &kvpb.AddTokenRequest{User: "worker"})
	w.must(nil, err)
	w.secret = token.GetSecret()
	w.grant("worker", "a/", "read", "write")
	old := c.NewSession()
	for _, key := range twinKeys {
		w.must(k.Put(w.ctx(), key, []byte("old"), client.In(old)))
	}
	w.operate(false)

	w.migrate(tc.cfg.Mode.String(), tc.cfg.Groups)

	w.results = nil // the modes have differed until now
	for _, event := range []func(*twin){
		(*twin).fillQuota,
		func(w *twin) { w.loseWrites(tc.cfg); w.grant("worker", "b/", "read") },
		(*twin).replaceByBackup,
	} {
		event(w)
		w.resume(old.Token())
		w.operate(true)
	}
	return w.results
}

func (w *twin) note(what string, err error, values ...any) {
	w.results = append(w.results, fmt.Sprintf("%s: %s %v", what, codeOf(err), values))
}

// resume reads each key in a copy of a session, and reads it again after it has given up lost writes.
func (w *twin) resume(token string) {
	clients := []*client.Client{w.client(), w.informedClient("n1")}
	for _, key := range twinKeys {
		c := clients[w.rng.IntN(len(clients))]
		s, err := c.ResumeSession(token)
		w.must(nil, err)
		opts := []client.Option{client.In(s), client.At(store.ReadYourWrites), client.WithTimeout(time.Second)}
		item, err := c.Keyspace("jobs").Get(w.ctx(), key, opts...)
		missing := codeOf(err) == store.WritesLost || codeOf(err) == store.SessionUnreachable // the manual allows both
		if missing {
			w.must(c.GiveUp(w.ctx(), s))
			item, err = c.Keyspace("jobs").Get(w.ctx(), key, opts...)
		}
		w.note("the old session reads "+key, err, missing, string(item.Value))
	}
}

// operate makes random calls under a watch, and then scans. Unless all is set, it makes only those that both modes have.
func (w *twin) operate(all bool) {
	time.Sleep(time.Second)
	user, err := w.ClientAs(w.ctx(), "", w.secret)
	w.must(nil, err)
	defer user.Close()
	handles, redis := []*client.Keyspace{w.jobs(), w.jobsAt("n2"), user.Keyspace("jobs")}, w.redis()
	redis("AUTH " + w.secret)
	watch, err := handles[w.rng.IntN(2)].Watch(w.t.Context(), store.WatchQuery{All: true})
	w.must(nil, err)
	defer watch.Close()
	for range 25 {
		w.call(handles[w.rng.IntN(len(handles))], redis, all)
		time.Sleep(50 * time.Millisecond) // until all replicas have the write
	}
	events := map[string][]string{} // by key, because groups have no common order
	for ctx := within(w.t, time.Second); err == nil; {
		var change client.Change
		change, err = watch.Next(ctx)
		for _, e := range change.Events {
			events[e.Key] = append(events[e.Key], fmt.Sprintf("%s/%t", e.Value, e.Deleted))
		}
	}
	w.note("watch", err, events)
	var items []string
	for item, err := range handles[0].Scan(w.ctx(), store.Query{}) {
		w.must(nil, err)
		items = append(items, fmt.Sprintf("%s=%.8s", item.Key, item.Values))
	}
	w.note("scan", nil, items)
}

func (w *twin) call(k *client.Keyspace, redis func(string) string, all bool) {
	ctx, key, value := w.ctx(), twinKeys[w.rng.IntN(len(twinKeys))], fmt.Append(nil, w.rng.IntN(100))
	wrote := func(what string) func(client.Result, error) {
		return func(_ client.Result, err error) { w.note(what+" "+key, err) }
	}
	command := func(text string) {
		reply := []byte(redis(text))
		if reply[0] == '-' { // the message names a node and a group
			w.t.Logf("%s: %s", text, reply)
			reply, _, _ = bytes.Cut(reply, []byte(" "))
		}
		w.note(text, nil, string(reply))
	}
	calls := []func(){
		func() { wrote("put")(k.Put(ctx, key, value)) },
		func() { wrote("put with a TTL")(k.Put(ctx, key, value, client.WithTTL(time.Hour))) },
		func() { wrote("update")(k.Update(ctx, key, func(client.Item) ([]byte, error) { return value, nil })) },
		func() { wrote("delete")(k.Delete(ctx, key)) },
		func() { item, err := k.Get(ctx, key); w.note("get "+key, err, string(item.Value), item.TTL() > 0) },
		func() { n, err := k.Count(ctx, store.Query{Prefix: key[:2]}); w.note("count "+key[:2], err, n) },
		func() { command(fmt.Sprintf("SET %s %s", key, value)) },
		func() { command("GET " + key) },
		func() { command("DEL " + key) },
	}
	if all {
		calls = append(calls,
			func() { sum, _, err := k.Increment(ctx, key, 1); w.note("increment "+key, err, sum) },
			func() { r, err := k.DeletePrefix(ctx, key); w.note("delete the prefix "+key, err, r.Deleted) },
			func() { command("SETNX " + key + " 1") },
			func() { command("PERSIST " + key) },
		)
	}
	calls[w.rng.IntN(len(calls))]()
}

// loseWrites causes the kind of loss that fits the keyspace.
func (w *twin) loseWrites(cfg client.KeyspaceConfig) {
	switch {
	case cfg.Durability == store.Memory:
		w.restartAll()
	case cfg.Replicas == 1:
		w.recoverOneGroup()
	default:
		w.rollBack()
	}
	for _, node := range w.Nodes() { // each may get one SessionExpired from each group
		k := w.jobsAt(node)
		for _, key := range twinKeys {
			_, _ = k.Delete(w.ctx(), "{"+key+"}")
		}
	}
}

func (w *twin) fillQuota() {
	k := w.jobs()
	w.must(k.Put(w.ctx(), "large", bytes.Repeat([]byte("x"), 8<<10)))
	time.Sleep(2 * time.Second)
	w.operate(true)
	w.must(k.DeletePrefix(w.ctx(), "large"))
	time.Sleep(2 * time.Second)
}

// recoverOneGroup loses a group of one replica, and recovers it from a backup that lacks the last writes.
func (w *twin) recoverOneGroup() {
	var file bytes.Buffer
	w.must(w.client().SaveBackup(w.ctx(), &file, client.BackupConfig{}))
	w.operate(true)
	time.Sleep(12 * time.Second) // until no other group depends on these writes
	k, _ := w.Topology("n1").Keyspace("jobs")
	lost := k.Shard(twinKeys[0])
	node := k.Members(lost)[0]
	w.must(nil, w.Kill(w.ctx(), node))
	time.Sleep(5 * time.Second)
	w.must(w.client().RecoverGroups(w.ctx(), client.RecoverConfig{Keyspace: "jobs", Groups: []uint32{lost}, Backup: bytes.NewReader(file.Bytes())}))
	w.must(nil, w.Restart(w.ctx(), node))
	time.Sleep(15 * time.Second) // until the replicas are balanced
}

// rollBack restores a snapshot in place.
func (w *twin) rollBack() {
	w.must(nil, w.jobs().Save(w.ctx(), &w.snapshot))
	w.operate(true)
	w.restoreSnapshot()
	time.Sleep(12 * time.Second)
}

func (w *twin) restartAll() {
	for _, node := range w.Nodes() {
		w.must(nil, w.Kill(w.ctx(), node))
	}
	w.must(nil, w.RestartAll(w.ctx()))
	time.Sleep(5 * time.Second)
}

func (w *twin) replaceByBackup() {
	w.must(w.client().SaveBackup(w.ctx(), &w.backup, client.BackupConfig{}))
	w.restoreBackup(0)
	time.Sleep(13 * time.Second) // until all nodes serve the new keyspace
}
