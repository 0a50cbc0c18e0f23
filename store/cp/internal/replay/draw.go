package main

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

const (
	randomLogs = 20
	logLength  = 150 // calls of Machine.Apply
)

// drawFile writes the logs for a cluster version. They are the same in each run.
func drawFile(file, clusterVersion string) error {
	version, err := strconv.ParseUint(clusterVersion, 10, 32)
	if err != nil {
		return err
	}
	scripts := slices.Repeat([]func(*leader){(*leader).proposeRandom}, randomLogs)
	scripts = append(scripts, (*leader).fillLease, (*leader).exceedSizes, (*leader).readLargeValues, (*leader).fillSession)
	var logs []raftLog
	for seed, script := range scripts {
		l := &leader{rng: rand.New(rand.NewPCG(uint64(seed), 0)), version: clusterversion.Version(version), term: 1}
		err := withMachine(func(m *kvstate.Machine) error {
			l.machine = m
			script(l)
			return l.err
		})
		if err != nil {
			return fmt.Errorf("log %d: %w", seed, err)
		}
		logs = append(logs, l.log)
	}
	if err := checkOperations(); err != nil {
		return err
	}
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(logs); err != nil {
		return err
	}
	return os.WriteFile(file, encoded.Bytes(), 0o644)
}

// checkOperations returns an error if the log has an operation that is never drawn.
func checkOperations() error {
	// A restore replaces the rows by those of a snapshot, and a get is only a step.
	known := []logpb.Command_Op{logpb.Command_OP_UNSPECIFIED, logpb.Command_OP_RESTORE, logpb.Command_OP_GET}
	for _, o := range operations {
		known = append(known, o.op)
	}
	for _, number := range slices.Sorted(maps.Keys(logpb.Command_Op_name)) {
		if op := logpb.Command_Op(number); !slices.Contains(known, op) {
			return fmt.Errorf("%v is never drawn; add it to operations in store/cp/internal/replay/commands.go", op)
		}
	}
	return nil
}

// leader writes one log. It applies the entries, so that later commands can name the sessions, leases and revisions
// that exist.
type leader struct {
	rng     *rand.Rand
	version clusterversion.Version
	machine *kvstate.Machine
	log     raftLog
	err     error
	// follows makes the replicas that apply the log skip the results, as followers do.
	follows bool

	index, term uint64
	clockMS     int64
	// sessions and leases have the IDs that were handed out. Some of them have expired or were closed.
	sessions, leases []uint64
	// numbers has the last request number of each session.
	numbers map[uint64]uint64
	imports uint64
}

// entry returns the next entry of the log.
func (l *leader) entry(commands ...*logpb.Command) raftgroup.Entry {
	elapsed := l.rng.Int64N(500)
	l.index++
	l.clockMS += elapsed
	batch := &logpb.Batch{Version: backup.Format, Commands: commands, LeaderMs: l.clockMS, ElapsedMs: elapsed, Term: l.term}
	if l.version >= 7 {
		batch.Budget = pick[uint64](l, 1, kvstate.EntryBudget)
	}
	return raftgroup.Entry{Index: l.index, Term: l.term, Proposed: true, Data: logcodec.Append(nil, batch)}
}

// commit applies entries together, and returns the answers to all their commands.
func (l *leader) commit(entries ...raftgroup.Entry) (answers []*logpb.Answer) {
	logged := slices.Clone(entries)
	for i := range logged {
		logged[i].Unawaited = l.follows
	}
	l.log = append(l.log, logged)
	results, err := l.machine.Apply(entries)
	l.err = errors.Join(l.err, err)
	for _, result := range results {
		answers = append(answers, result.([]*logpb.Answer)...)
	}
	return answers
}

func (l *leader) proposeRandom() {
	l.numbers = map[uint64]uint64{}
	for len(l.log) < logLength && l.err == nil {
		var entries []raftgroup.Entry
		var all []*logpb.Command
		l.follows = l.oneIn(2)
		for range 1 + l.rng.IntN(2) {
			if l.oneIn(30) {
				l.term++
			}
			commands := l.batch()
			entries, all = append(entries, l.entry(commands...)), append(all, commands...)
		}
		for i, a := range l.commit(entries...) {
			if all[i].Op == logpb.Command_OP_OPEN_SESSION {
				l.sessions = append(l.sessions, a.Revision)
			} else if a.Lease != 0 {
				l.leases = append(l.leases, a.Lease)
			}
		}
	}
}

// batch returns the commands of one entry.
func (l *leader) batch() (commands []*logpb.Command) {
	for range 1 + l.rng.IntN(3) {
		c := l.command()
		if kvstate.NeedsOwnEntry(c) {
			return []*logpb.Command{c}
		}
		commands = append(commands, c)
	}
	return commands
}

func (l *leader) oneIn(n int) bool { return l.rng.IntN(n) == 0 }

func pick[T any](l *leader, choices ...T) T { return choices[l.rng.IntN(len(choices))] }

// recent picks one of the last three IDs. Sometimes it returns an ID that does not exist, to provoke an error.
func (l *leader) recent(ids []uint64) uint64 {
	if len(ids) == 0 || l.oneIn(20) {
		return math.MaxUint32
	}
	return pick(l, ids[max(0, len(ids)-3):]...)
}
