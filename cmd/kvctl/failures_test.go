package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
)

var rewriteFailures = flag.Bool("rewrite-failures", false, "write "+failuresFile+" again")

const (
	failuresFile = "testdata/failures.txt"
	failuresHead = `The errors of data calls, as kvctl prints them. The cluster has three nodes.
orders is a cp keyspace that n3 leads, and notes is an ap keyspace.
To update this file: go test ./cmd/kvctl -run TestFailureMessages -rewrite-failures
`
)

// situation is a fault, and the client that makes every kind of call during it.
type situation struct {
	name   string
	at     string // the entry node; "" lets the client choose
	only   string // the one call that is made, without the evidence that others would collect
	value  int    // the size of the values that are written
	copies int    // how often each call is made at the same time
	limits rpc.Limits
	config func(*client.Config)
	fault  func(*failing)
}

var situations = []situation{
	{name: "The first put at n1, which was just partitioned from n2 and n3", at: "n1", only: "cp put", fault: func(f *failing) { f.partition("n1|n2,n3") }},
	{name: "The first get at n1, which was just partitioned from n2 and n3", at: "n1", only: "cp strong get", fault: func(f *failing) { f.partition("n1|n2,n3") }},
	{name: "The first put at n1, long after it was partitioned", at: "n1", only: "cp put", fault: func(f *failing) { f.lastingPartition("n1|n2,n3") }},
	{name: "The first get at n1, long after it was partitioned", at: "n1", only: "cp strong get", fault: func(f *failing) { f.lastingPartition("n1|n2,n3") }},
	{name: "The leader n3 was just partitioned from n1 and n2", at: "n3", fault: func(f *failing) { f.partition("n3|n1,n2") }},
	{name: "n1 is the minority of a partition, and the reading session has used the majority", at: "n1", fault: func(f *failing) {
		f.lastingPartition("n1|n2,n3")
		f.useSession("n2", "orders", "notes")
	}},
	{name: "n2 is in the majority of a partition, and the reading session has used the minority", at: "n2", fault: func(f *failing) {
		f.lastingPartition("n1|n2,n3")
		f.useSession("n1", "notes")
	}},
	{name: "The client reaches all nodes, but they are partitioned from each other", fault: func(f *failing) { f.lastingPartition("n1|n2|n3") }},
	{name: "n2 and n3 are down", fault: func(f *failing) { f.kill("n2", "n3") }},
	{name: "All nodes are down", fault: func(f *failing) { f.kill("n1", "n2", "n3") }},
	{name: "The entry node is down", at: "n1", only: "cp put", fault: func(f *failing) { f.kill("n1") }},
	{name: "A round trip between nodes takes 80 ms, and the timeout is 60 ms", at: "n3",
		config: timeout(60 * time.Millisecond),
		fault:  func(f *failing) { f.degrade(link.Rule{Delay: 40 * time.Millisecond}) }},
	{name: "Links carry 16 kB per second, values have 64 kB, and the timeout is 1 s", at: "n3", value: 64_000,
		config: timeout(time.Second),
		fault:  func(f *failing) { f.degrade(link.Rule{Bandwidth: 16_000}) }},
	{name: "Each disk takes 400 ms to sync, and the timeout is 200 ms", at: "n3",
		config: timeout(200 * time.Millisecond),
		fault:  func(f *failing) { f.slowDisks(400 * time.Millisecond) }},
	{name: "400 cp puts of 16 kB overload links of 200 kB per second", only: "cp put", copies: 400, value: 16_000,
		config: timeout(2 * time.Second),
		fault:  func(f *failing) { f.degrade(link.Rule{Bandwidth: 200_000}) }},
	{name: "400 ap puts of 16 kB overload links of 200 kB per second", only: "ap put with w=all", copies: 400, value: 16_000,
		config: timeout(2 * time.Second),
		fault:  func(f *failing) { f.degrade(link.Rule{Bandwidth: 200_000}) }},
	{name: "The client allows one call at a time to each node, and makes eight of each kind", copies: 8,
		config: func(c *client.Config) { c.Resilience.Bulkhead = client.Bulkhead{Calls: 1, Wait: -1} },
		fault:  func(*failing) {}},
	{name: "Nodes have --max-requests 2 and slow disks, and get 20 ap puts", only: "ap put", copies: 20,
		limits: rpc.Limits{Requests: 2}, config: timeout(time.Second),
		fault: func(f *failing) { f.slowDisks(200 * time.Millisecond) }},
	{name: "Nodes have --client-rate 10, and get 200 strong gets", only: "cp strong get", copies: 200,
		limits: rpc.Limits{Rate: 10}, config: timeout(time.Second),
		fault: func(*failing) {}},
	{name: "All nodes are down, and earlier calls have opened the client's circuit breakers", only: "ap put",
		config: timeout(100 * time.Millisecond),
		fault: func(f *failing) {
			f.kill("n1", "n2", "n3")
			for range 30 {
				_, _ = f.app.Keyspace("notes").Get(f.t.Context(), "before")
			}
		}},
}

func timeout(d time.Duration) func(*client.Config) { return func(c *client.Config) { c.Timeout = d } }

// TestFailureMessages provokes the failures of partitions, slow links and overload. Every message must be plain, and
// true about what was written. Timing decides among several true reasons, so a situation is repeated until it has
// shown all its messages in the golden file.
func TestFailureMessages(t *testing.T) {
	linktest.Large(t)
	if *rewriteFailures {
		writeFailures(t)
		return
	}
	golden, err := os.ReadFile(failuresFile)
	sections := strings.Split(string(golden), "\n\n## ")[1:]
	if err != nil || len(sections) != len(situations) {
		t.Fatalf("%s has %d of %d situations: %v", failuresFile, len(sections), len(situations), err)
	}
	for i, s := range situations {
		t.Run(s.name, func(t *testing.T) {
			missing, got := strings.Split(strings.TrimSpace(sections[i]), "\n\n")[1:], []string(nil)
			for run := 0; run < 100 && len(missing) > 0 && !t.Failed(); run++ {
				got = slices.Concat(s.run(t)...)
				missing = slices.DeleteFunc(missing, func(want string) bool { return occurrences(got, want) > 0 })
			}
			if len(missing) > 0 {
				t.Errorf("never seen:\n%s\n\nthe last run had:\n%s", strings.Join(missing, "\n"), strings.Join(slices.Compact(got), "\n"))
			}
		})
	}
}

// writeFailures writes the most frequent results of each call to the golden file.
func writeFailures(t *testing.T) {
	text := failuresHead
	for _, s := range situations {
		text += "\n## " + s.name + "\n"
		results := s.run(t)
		for range 8 {
			for i, more := range s.run(t) {
				results[i] = append(results[i], more...)
			}
		}
		for _, all := range results {
			most := occurrences(all, slices.MaxFunc(all, func(a, b string) int { return occurrences(all, a) - occurrences(all, b) }))
			for i, r := range all {
				if occurrences(all[i:], r) == most {
					text += "\n" + r + "\n"
				}
			}
		}
	}
	if err := os.WriteFile(failuresFile, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

var (
	figures   = regexp.MustCompile(`\b[\d.]+(m?s| kB)|(revision |/k)\d+`)
	nodeNames = regexp.MustCompile(`\bn\d`)
	plainForm = regexp.MustCompile(`^[A-Z]\w+: [a-z -]+ (orders|notes)\S*( at n\d)? (failed|was not confirmed): [^:]+\.$`)
	internals = regexp.MustCompile(`open-session|topology|context deadline|rpc error|this (node|replica)|[0-9a-f]{12}|group \d+/`)
)

// occurrences counts the results that have the same wording as one.
func occurrences(results []string, one string) int {
	one = wording(one)
	return len(slices.DeleteFunc(slices.Clone(results), func(r string) bool { return wording(r) != one }))
}

// wording removes what varies between runs: figures, and which of several equal replicas was asked last.
func wording(result string) string {
	if !strings.Contains(result, "cannot reach") {
		result = nodeNames.ReplaceAllString(result, "")
	}
	return figures.ReplaceAllString(result, "")
}

// run returns the distinct results of each call. A success counts only if all its copies succeed.
func (s situation) run(t *testing.T) (results [][]string) {
	linktest.Bubble(t, func(t *testing.T) {
		f := startFailing(t, s.limits)
		f.app = f.open(s.at, s.config)
		calls := slices.DeleteFunc(f.calls(s.value), func(c dataCall) bool { return s.only != "" && c.name != s.only })
		if s.only == "" {
			f.must(errorOf(f.app.Keyspace("orders").Put(t.Context(), "before", nil)))
		}
		s.fault(f)
		copies := cmp.Or(s.copies, 1)
		errs, keyOf := make([]error, len(calls)*copies), func(i int) string { return fmt.Sprint("k", i+1) }
		var all sync.WaitGroup
		for i := range errs {
			all.Go(func() { errs[i] = calls[i/copies].do(f.app.Keyspace(calls[i/copies].keyspace()), keyOf(i)) })
		}
		all.Wait()
		f.heal()
		results = make([][]string, len(calls))
		for i, err := range errs {
			c, list := calls[i/copies], &results[i/copies]
			if err != nil {
				f.checkMessage(c.keyspace(), keyOf(i), err)
				if text := fmt.Sprintf("%s\nerror: %v\ntry: %s", c.name, err, cli.Advice(err)); occurrences(*list, text) == 0 {
					*list = append(*list, text)
				}
			} else if len(*list) == 0 && (i+1)%copies == 0 {
				*list = []string{c.name + " succeeds"}
			}
		}
	})
	return results
}

// checkMessage checks the form of a message, and compares its last sentence with the healed replicas.
func (f *failing) checkMessage(keyspace, key string, err error) {
	text, written := err.Error(), false
	if !plainForm.MatchString(text) || internals.MatchString(text) {
		f.t.Errorf("not a plain message: %s", text)
	}
	for _, node := range f.nodes.Nodes() {
		items, _ := f.nodes.Peek(node, keyspace, key) // the node may be down
		written = written || len(items) > 0
	}
	if written && strings.Contains(text, "Nothing was written") || !written && strings.Contains(text, "is kept") {
		f.t.Errorf("written: %v, after %s", written, text)
	}
}

// dataCall is a kind of call. Its name begins with the mode.
type dataCall struct {
	name string
	do   func(k *client.Keyspace, key string) error
}

func (c dataCall) keyspace() string {
	return map[string]string{"cp": "orders", "ap": "notes"}[c.name[:2]]
}

func errorOf[T any](_ T, err error) error { return err }

func (f *failing) calls(size int) (calls []dataCall) {
	ctx := f.t.Context()
	// Large values come a moment later. Otherwise chance would decide which small writes follow them in the log.
	value := func() []byte {
		if size > 0 {
			f.wait(100 * time.Millisecond)
		}
		return make([]byte, size)
	}
	add := func(name string, do func(*client.Keyspace, string) error) { calls = append(calls, dataCall{name, do}) }
	for _, mode := range []string{"cp ", "ap "} {
		for _, level := range []store.Level{store.Strong, store.Quorum, store.Causal, store.ReadYourWrites, store.Monotonic, store.Bounded, store.Eventual} {
			at := client.At(level)
			if level == store.Bounded {
				at = client.Bounded(time.Second)
			}
			if mode == "cp " || level != store.Strong {
				add(mode+level.String()+" get", func(k *client.Keyspace, key string) error { return errorOf(k.Get(ctx, key, at, client.In(f.session))) })
			}
		}
		add(mode+"scan", func(k *client.Keyspace, key string) error {
			return errorOf(k.BeginScan(ctx, store.Query{Prefix: key}, client.In(f.session)))
		})
		add(mode+"watch", func(k *client.Keyspace, key string) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return errorOf(k.Watch(ctx, store.WatchQuery{Key: key}, client.In(f.session)))
		})
		add(mode+"put", func(k *client.Keyspace, key string) error { return errorOf(k.Put(ctx, key, value())) })
		add(mode+"put in the reading session", func(k *client.Keyspace, key string) error {
			return errorOf(k.Put(ctx, key, value(), client.In(f.session)))
		})
		add(mode+"delete", func(k *client.Keyspace, key string) error { return errorOf(k.Delete(ctx, key)) })
	}
	for _, w := range []store.W{store.WMajority, store.WAll} {
		add("ap put with w="+w.String(), func(k *client.Keyspace, key string) error { return errorOf(k.Put(ctx, key, value(), client.WithW(w))) })
	}
	add("cp increment", func(k *client.Keyspace, key string) error { _, _, err := k.Increment(ctx, key, 1); return err })
	add("cp transaction", func(k *client.Keyspace, key string) error {
		return errorOf(k.Txn(ctx, store.Txn{Then: []store.Step{client.PutStep(key, value())}}))
	})
	add("cp update", func(k *client.Keyspace, key string) error {
		updated := value()
		return errorOf(k.Update(ctx, key, func(client.Item) ([]byte, error) { return updated, nil }))
	})
	add("cp delete of a prefix", func(k *client.Keyspace, key string) error {
		return errorOf(k.DeletePrefix(ctx, key+"/", client.WithTimeout(2*time.Second)))
	})
	add("cp lease", func(k *client.Keyspace, key string) error { return errorOf(k.Grant(ctx, key, time.Minute)) })
	add("cp lock", func(k *client.Keyspace, key string) error {
		return errorOf(k.Lock(ctx, key, time.Minute, client.WithTimeout(2*time.Second)))
	})
	return calls
}

// failing is the cluster of a situation.
type failing struct {
	t       *testing.T
	nodes   *localcluster.Memory
	app     *client.Client      // makes the calls
	session *client.Session     // of the reads
	wait    func(time.Duration) // in virtual time
}

func startFailing(t *testing.T, limits rpc.Limits) *failing {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for the goroutines of closed connections
	nodes, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 3, Latency: time.Millisecond, Limits: limits})
	f := &failing{t: t, nodes: nodes, wait: time.Sleep}
	f.must(err)
	t.Cleanup(func() { f.must(nodes.Close()) })
	c := f.open("", nil)
	f.must(errorOf(c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP})))
	f.must(errorOf(c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "notes", Mode: store.AP})))
	for _, node := range []string{"n1", "n2"} {
		admin, err := nodes.Admin(node)
		f.must(err)
		_, _ = admin.TransferLeader(t.Context(), &kvpb.TransferLeaderRequest{Keyspace: "orders", To: "n3"}) // only the leader can
	}
	time.Sleep(500 * time.Millisecond)
	f.session = c.NewSession()
	return f
}

func (f *failing) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *failing) open(at string, change func(*client.Config)) *client.Client {
	cfg, err := f.nodes.Outside()
	f.must(err)
	if cfg.At = at; at == "" {
		cfg.Near = "n1"
	}
	if change != nil {
		change(&cfg)
	}
	c, err := client.Open(f.t.Context(), cfg)
	f.must(err)
	f.t.Cleanup(func() { _ = c.Close() })
	f.must(errorOf(c.Topology(f.t.Context())))
	return c
}

func (f *failing) useSession(at string, keyspaces ...string) {
	c := f.open(at, nil)
	for _, name := range keyspaces {
		f.must(errorOf(c.Keyspace(name).Put(f.t.Context(), "seen", nil, client.In(f.session))))
		f.must(errorOf(c.Keyspace(name).Get(f.t.Context(), "seen", client.In(f.session))))
	}
}

func (f *failing) partition(sides string) {
	rules, err := link.ParsePartition(sides, f.nodes.Nodes())
	f.must(err)
	f.must(f.nodes.SetFaults(f.t.Context(), rules))
}

func (f *failing) lastingPartition(sides string) {
	f.partition(sides)
	f.wait(5 * time.Second)
}

func (f *failing) kill(nodes ...string) {
	for _, node := range nodes {
		f.must(f.nodes.Kill(f.t.Context(), node))
	}
	f.wait(5 * time.Second)
}

func (f *failing) degrade(rule link.Rule) {
	pairs, err := link.ParseLinks("*", f.nodes.Nodes())
	f.must(err)
	var rules []link.Rule
	for _, p := range pairs {
		rule.From, rule.To = p.From, p.To
		rules = append(rules, rule)
	}
	f.must(f.nodes.SetFaults(f.t.Context(), rules))
}

func (f *failing) slowDisks(delay time.Duration) {
	for _, node := range f.nodes.Nodes() {
		f.must(f.nodes.SlowDisk(f.t.Context(), node, delay))
	}
}

func (f *failing) heal() {
	f.slowDisks(0)
	f.must(f.nodes.SetFaults(f.t.Context(), nil))
	time.Sleep(3 * time.Second)
}
