package workload

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Target is the cluster under test.
type Target interface {
	Nodes() []string
	// Client returns a client that connects to the named node or, if at is empty, chooses nodes by
	// itself. The caller closes it.
	Client(ctx context.Context, at string) (*client.Client, error)
}

// Users is a target whose clients can be users.
type Users interface {
	// ClientAs is Client for the user with the token.
	ClientAs(ctx context.Context, at, token string) (*client.Client, error)
}

// Run applies the load to the target. It returns when the load is over, or ctx has ended, and all
// operations have ended. After an error, the history must not be judged.
func Run(ctx context.Context, target Target, cfg Config, rec *history.Recorder) (Stats, error) {
	cfg = cfg.WithDefaults()
	if err := cfg.Check(); err != nil {
		return Stats{}, err
	}
	if mutant.M47 {
		cfg.Clients = 1
	}
	if len(cfg.Keyspaces) == 0 {
		return Stats{}, errors.New("workload: the config has no keyspaces")
	}
	if cfg.Workload == namedSessions || cfg.Workload == "many-groups" {
		ctx = token.ShortenEarly(ctx)
	}
	cfg.began = time.Now()
	processes := cfg.newProcesses(target, rec)
	over := make(chan struct{})
	cfg.assignTasks(processes, over)
	if cfg.Restores && !cfg.Migrates && cfg.Workload == "lock" && processes[0].entry() != Redis { // its locks have no fences
		processes = append(processes, cfg.newHolder(target, rec, over))
	}
	processes = append(processes, cfg.newLongWatches(processes, over)...)
	processes = append(processes, cfg.newCrowd(target, rec, over)...)
	if err := openShared(ctx, processes); err != nil {
		return Stats{}, errors.Join(err, closeShared(processes))
	}
	ticks := make(chan struct{})
	done := make(chan error, len(processes))
	for _, p := range processes {
		go func() { done <- p.run(ctx, ticks) }()
	}
	dropped := cfg.sendTicks(ctx, ticks) + cfg.sendLateTicks(ctx, ticks)
	close(ticks)
	close(over)
	var errs error
	for range processes {
		errs = errors.Join(errs, <-done)
	}
	errs = errors.Join(errs, closeShared(processes))
	_ = sleep.For(ctx, expiryTime[cfg.Workload])
	total := Stats{Dropped: dropped}
	for _, p := range processes {
		total.Join(p.count)
	}
	return total, errors.Join(errs, rec.Err())
}

// sendTicks sends a tick for every operation that is due, at jittered intervals. It returns how
// many were dropped because no client was free.
func (c Config) sendTicks(ctx context.Context, ticks chan<- struct{}) (dropped int) {
	rng := c.random("beat")
	distance, atOnce := float64(time.Second)/c.Rate, 1
	if c.InBursts {
		atOnce = c.Clients / 2
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for began, due := time.Now(), time.Duration(0); due < c.Duration || c.prolonged(); {
		timer.Reset(due - time.Since(began))
		select {
		case <-timer.C:
		case <-ctx.Done():
			return dropped
		}
		for range atOnce {
			select {
			case ticks <- struct{}{}:
			default:
				dropped++
			}
			due += time.Duration(distance * (0.5 + rng.Float64()))
		}
	}
	return dropped
}

// prolonged reports whether the load must go on after its duration.
func (c Config) prolonged() bool { return c.Until != nil && !wake.Closed(c.Until) }

// random returns a random source that depends on the seed and the name.
func (c Config) random(name string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(name))
	return rand.New(rand.NewPCG(uint64(c.Seed), h.Sum64()))
}

// teams returns the number of teams that share the clients.
func (c Config) teams() int {
	teams := len(c.Keyspaces)
	for teams*clientsPerKey < c.Clients {
		teams += len(c.Keyspaces)
	}
	return teams
}

// Prefixes returns for each team of clients the prefixes of all its keys and locks. If the workload
// tests rights, the outsider follows as one more team. The config must have its keyspaces.
func (c Config) Prefixes() [][]string {
	users := c.WithDefaults().teams()
	if TestsRights(c.Workload) {
		users++
	}
	prefixes := make([][]string, users)
	for i := range prefixes {
		own := teamPrefix(i)
		prefixes[i] = []string{own, "{" + own, "post-" + own, "task-" + own, "lock/{" + own, "election/{" + own}
	}
	return prefixes
}

// newProcess returns a process without a task. If the run has users, the process gets the token of the team.
func (c Config) newProcess(id, team int, target Target, rec *history.Recorder) *process {
	p := &process{
		id: id + c.ProcessOffset, timeout: c.Timeout, lossy: c.Lossy, recovers: c.Recovers, migrates: c.Migrates,
		target: target, clients: map[string]*client.Client{}, rec: rec,
	}
	if c.Tokens != nil {
		p.userToken = c.Tokens[team]
	}
	return p
}

// newProcesses creates the clients and divides them into teams. A team shares its keys and has one
// keyspace, and its clients connect to several nodes.
func (c Config) newProcesses(target Target, rec *history.Recorder) []*process {
	if c.Setting != nil {
		return c.newProbes(target, rec)
	}
	teams := c.teams()
	keys := make([]*keyRotation, teams)
	for i := range keys {
		keys[i] = newRotation(c.keyNames(i), c.random(teamPrefix(i)))
	}
	processes, shared := make([]*process, c.Clients), sharedClients{}
	for i := range processes {
		team, place := i%teams, i/teams
		a := scriptBase{
			process: i + 1, rng: c.random(fmt.Sprintf("script %d", i)),
			space: &c.Keyspaces[team%len(c.Keyspaces)], keys: keys[team], valueSize: c.ValueSize, migrates: c.Migrates,
		}
		p := c.newProcess(i+1, team, target, rec)
		p.rng, p.shared = c.random(fmt.Sprintf("places %d", i)), shared.clientFor(c, team, place)
		p.script, p.endpoints = c.scriptFor(a, team, place, target.Nodes())
		processes[i] = p
	}
	if TestsRights(c.Workload) && len(c.Tokens) > teams {
		processes = append(processes, c.newOutsider(target, rec, keys[0]))
	}
	return processes
}

// expiryTime is how long a run with a TTL goes on after the load, so that every key has expired.
// This includes keys whose lease got its whole TTL again from a new leader and, on ap, values that
// are not expired by the node that accepted them.
var expiryTime = map[string]time.Duration{"ttl": 2*longTTL + 6*time.Second, "ap-ttl": longTTL + 23*time.Second}

// assignTasks gives some clients another task than their script. In watch and ap-watch, the first
// client of each team only watches. In exactly-once, the first client of each team repeats
// requests, if the target allows direct calls to its nodes. With the Redis protocol, all clients
// of lock use a library, and those of register also watch keys across operations.
func (c Config) assignTasks(processes []*process, over <-chan struct{}) {
	teams := c.teams()
	for i, p := range processes {
		direct, ok := p.target.(Direct)
		switch {
		case c.Workload == "lock" && p.entry() == Redis:
			p.onTick = newRedisLocker(p, &c.Keyspaces[0], teamPrefix(i%teams)).operate
		case c.Workload == "register" && p.entry() == Redis:
			p.script = &watchingRegister{register: p.script.(*register)}
		case i >= teams:
		case c.Workload == "watch" || c.Workload == "ap-watch":
			p.endpoints = append(slices.Clone(p.target.Nodes()), "")
			p.standalone = c.watchTask(p, &c.Keyspaces[i%len(c.Keyspaces)], c.keyNames(i).prefix, over)
		case c.Workload == "exactly-once" && ok:
			p.onTick = (&repeater{process: p, direct: direct, prefix: c.keyNames(i).prefix, sessionLimit: c.SessionLimit}).operate
		}
	}
}

// scriptFor returns the script of a client and the nodes that it connects to. In most workloads,
// every other client stays at one node. The rest connect to any node, or let the client choose.
func (c Config) scriptFor(a scriptBase, team, place int, nodes []string) (script, []string) {
	home := []string{nodes[(team+place)%len(nodes)]}
	if place%2 == 1 {
		home = append(slices.Clone(nodes), "")
	}
	switch c.Workload {
	case "roaming":
		return &roaming{a}, nodes
	case Application:
		return &roaming{a}, []string{""}
	case Journal:
		return &journal{scriptBase: a}, home
	case "bounded":
		return &bounds{a}, home
	case "counter":
		return &apCounters{a}, home
	case "set":
		return &members{a}, home
	case "delete":
		return &deletions{a}, home
	case "causal":
		return &chain{scriptBase: a}, []string{nodes[(team+place)%len(nodes)]}
	case "across":
		tasks := a
		tasks.written = 1 << 30 // so that posts and tasks never get the same value
		tasks.space = &c.Keyspaces[(team+1)%len(c.Keyspaces)]
		return &across{scriptBase: a, tasks: tasks, board: a.keys.board}, []string{nodes[(team+place)%len(nodes)]}
	case "bank":
		return &bank{scriptBase: a}, home
	case "scan":
		return &ranges{scriptBase: a}, home
	case "watch":
		return &ranges{scriptBase: a, noScans: true}, home
	case "exactly-once":
		return &counters{a}, home
	case "lock":
		return &lockers{scriptBase: a}, home
	case "ttl":
		if place < lastingClients {
			return &lastingKeys{leasedKeys: leasedKeys{scriptBase: a}}, home
		}
		return &leasedKeys{scriptBase: a}, home
	case "ap-scan":
		return &folders{scriptBase: a}, home
	case "ap-watch":
		return &folders{scriptBase: a, noScans: true}, home
	case "ap-ttl":
		return &expiringValues{a}, home
	case "map":
		return &fields{a}, home
	case "list-append":
		return &lists{a}, home
	case "default-client", "many-groups":
		return newThreads(a, c.Keyspaces), nodes
	case namedSessions:
		return &requests{threads: newThreads(a, c.Keyspaces), shortLived: place%5 < 3}, home
	}
	return &register{a}, home
}
