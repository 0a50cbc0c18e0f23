// Package backupcheck saves backups while a scenario injects faults, restores them afterwards, and judges
// what they hold.
//
// It has keyspaces and writers of its own, so it can accompany any workload. Each writer puts new keys
// into one group, or increments one counter. So it is known for every write whether a backup must hold
// it, may hold it, or must not.
package backupcheck

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

const (
	groups  = 2 // of each keyspace
	writers = 3 // of each keyspace
	// The pauses are such that a load of the planned length has about so many of each.
	savesPerRun, writesPerWriter = 10, 200

	maxBackups   = 12 // that are kept; each takes seconds to restore
	saveLimit    = 15 * time.Second
	restoreLimit = time.Minute
)

// Cluster is the cluster of a scenario.
type Cluster interface {
	Client(ctx context.Context, at string) (*client.Client, error)
}

// Config configures a Check.
type Config struct {
	Suffix     string        // of the names of the keyspaces
	Replicas   uint32        // of each group
	Others     []string      // keyspaces that are saved too, and are not restored
	Duration   time.Duration // of the load, as planned
	Timeout    time.Duration // of a write
	Durability store.Durability
	Lossy      bool // the faults may lose acknowledged ap writes
	Recovers   bool // the cluster may be recovered from nodes that lack acknowledged cp writes; see NoteRecovery
}

// Check is one run of the checker. Its methods are called in the order Start, Run, Judge.
type Check struct {
	cfg       Config
	cluster   Cluster
	keyspaces []client.KeyspaceConfig
	chains    atomic.Int32

	mu     sync.Mutex
	events []time.Time // the beginnings and ends of calls, in order
	record record
	files  [][]byte // of record.backups
}

// Start creates the keyspaces.
func Start(ctx context.Context, cluster Cluster, cfg Config) (*Check, error) {
	c := &Check{cfg: cfg, cluster: cluster, record: record{lossy: cfg.Lossy, recovers: cfg.Recovers}, keyspaces: []client.KeyspaceConfig{
		{Name: "backup-cp-" + cfg.Suffix, Mode: store.CP},
		{Name: "backup-siblings-" + cfg.Suffix, Mode: store.AP, Policy: store.Siblings, Durability: cfg.Durability},
		{Name: "backup-counter-" + cfg.Suffix, Mode: store.AP, Policy: store.Counter, Durability: cfg.Durability},
	}}
	return c, c.withClient(ctx, func(cl *client.Client) error {
		for _, k := range c.keyspaces {
			k.Groups, k.Replicas = groups, cfg.Replicas
			if _, err := cl.CreateKeyspace(ctx, k); err != nil {
				return fmt.Errorf("create %s: %w", k.Name, err)
			}
		}
		return nil
	})
}

func (c *Check) withClient(ctx context.Context, do func(*client.Client) error) error {
	cl, err := c.cluster.Client(ctx, "")
	if err != nil {
		return err
	}
	return errors.Join(do(cl), cl.Close())
}

func (c *Check) names() (names []string) {
	for _, k := range c.keyspaces {
		names = append(names, k.Name)
	}
	return names
}

// Run writes and saves until ctx ends. It returns an error if it cannot open a client.
func (c *Check) Run(ctx context.Context) error {
	errs := make([]error, 1+writers)
	var running sync.WaitGroup
	for writer := range writers {
		running.Go(func() {
			errs[writer] = c.withClient(ctx, func(cl *client.Client) error {
				var chains sync.WaitGroup
				for _, k := range c.keyspaces {
					chains.Go(func() { c.writeAll(ctx, cl, k, writer) })
				}
				chains.Wait()
				return nil
			})
		})
	}
	errs[writers] = c.withClient(ctx, func(cl *client.Client) error {
		for len(c.files) < maxBackups && sleep.For(ctx, c.cfg.Duration/savesPerRun) == nil {
			c.save(ctx, cl)
		}
		return nil
	})
	running.Wait()
	return errors.Join(errs...)
}

// writeAll makes the writes of one writer to one keyspace. A session that the cluster refuses is replaced,
// which begins a new chain.
func (c *Check) writeAll(ctx context.Context, cl *client.Client, k client.KeyspaceConfig, writer int) {
	session, chain := cl.NewSession(), c.chains.Add(1)
	for n := 0; sleep.For(ctx, c.cfg.Duration/writesPerWriter) == nil; n++ {
		w := write{keyspace: k.Name, key: fmt.Sprintf("{%d}/%d", writer, n), chain: int(chain)}
		command := store.Command{Op: store.Put, Key: w.key, Value: []byte(w.key)}
		if k.Policy == store.Counter {
			w.key = fmt.Sprint("sum/", writer)
			command = store.Command{Op: store.Increment, Key: w.key, Delta: 1}
		}
		if k.Mode == store.AP && writer == 0 {
			command.W = store.WMajority
		}
		w.begin = c.nextEvent()
		result, err := cl.Keyspace(k.Name).Write(ctx, command, client.In(session), client.WithTimeout(c.cfg.Timeout))
		w.end, w.outcome, w.copies = c.nextEvent(), store.OutcomeOf(err), result.Acked
		c.mu.Lock()
		c.record.writes = append(c.record.writes, w)
		c.mu.Unlock()
		if err != nil && !store.AsError(err).Retryable() {
			session, chain = cl.NewSession(), c.chains.Add(1)
		}
	}
}

// save saves one backup. A save may fail, because a fault may leave a group without a majority.
func (c *Check) save(ctx context.Context, cl *client.Client) {
	limited, cancel := context.WithTimeout(ctx, saveLimit)
	defer cancel()
	var file bytes.Buffer
	begin := c.nextEvent()
	_, err := cl.SaveBackup(limited, &file, client.BackupConfig{Keyspaces: slices.Concat(c.names(), c.cfg.Others)})
	end := c.nextEvent()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		c.record.backups, c.files = append(c.record.backups, saved{span: span{begin, end}}), append(c.files, file.Bytes())
	case ctx.Err() == nil:
		c.record.failed++
	}
}

// nextEvent records the beginning or the end of a call, and returns its number.
func (c *Check) nextEvent() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, time.Now())
	return int64(len(c.events))
}

// NoteRecovery records a recovery that has kept all writes acknowledged before began, and was over at ended. Call it
// between Run and Judge, for all recoveries or for none. With none, Config.Recovers allows one at any time.
func (c *Check) NoteRecovery(began, ended time.Time) {
	before := sort.Search(len(c.events), func(i int) bool { return !c.events[i].Before(began) })
	upToEnd := sort.Search(len(c.events), func(i int) bool { return c.events[i].After(ended) })
	c.record.recoveries = append(c.record.recoveries, span{int64(before), int64(upToEnd) + 1})
}

// Judge restores each backup in place of the keyspaces, every second one with another number of groups,
// and returns the verdict. The cluster must have healed. An error means that it did not serve.
func (c *Check) Judge(ctx context.Context) (check.Result, error) {
	for i, file := range c.files {
		b := &c.record.backups[i]
		err := c.withClient(ctx, func(cl *client.Client) (err error) {
			b.keyspaces, err = c.restore(ctx, cl, file, uint32(groups+i%2))
			return err
		})
		if errors.Is(err, store.Corrupt) {
			b.broken = err
		} else if err != nil {
			return check.Result{}, fmt.Errorf("restore backup %d: %w", i+1, err)
		}
	}
	return c.record.judge(), nil
}

// restore replaces the keyspaces by those of a backup, and reads them.
func (c *Check) restore(ctx context.Context, cl *client.Client, file []byte, groups uint32) (map[string]restored, error) {
	ctx, cancel := context.WithTimeout(ctx, restoreLimit)
	defer cancel()
	for _, name := range c.names() {
		if err := cl.DeleteKeyspace(ctx, name); err != nil && !errors.Is(err, store.NoSuchKeyspace) {
			return nil, err
		}
	}
	done, err := cl.RestoreBackup(ctx, bytes.NewReader(file), client.RestoreConfig{Keyspaces: c.names(), SkipUsers: true, Groups: groups})
	if err != nil {
		return nil, err
	}
	keyspaces := make(map[string]restored)
	for _, k := range done.Keyspaces {
		r := restored{mode: k.Saved.Mode, counter: k.Saved.Policy == store.Counter, lacks: len(k.Saved.Lacks), values: make(map[string][]string)}
		for item, err := range cl.Keyspace(k.Saved.Name).Scan(ctx, store.Query{}) {
			if err != nil {
				return nil, err
			}
			for _, value := range item.Values {
				r.values[item.Key] = append(r.values[item.Key], string(value))
			}
		}
		keyspaces[k.Saved.Name] = r
	}
	return keyspaces, nil
}
