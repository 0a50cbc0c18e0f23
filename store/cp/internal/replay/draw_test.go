package replay

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

const (
	randomLogs = 20
	logLength  = 150 // calls of Machine.Apply
)

// drawAll returns logs that a leader at the newest cluster version may propose. They are the same in each run.
func drawAll(t *testing.T) []raftLog {
	t.Helper()
	scripts := slices.Repeat([]func(*leader){(*leader).proposeRandom}, randomLogs)
	scripts = append(scripts, (*leader).fillLease, (*leader).exceedSizes, (*leader).readLargeValues, (*leader).fillSession)
	var logs []raftLog
	for seed, script := range scripts {
		l := &leader{rng: rand.New(rand.NewPCG(uint64(seed), 0)), term: 1}
		err := withMachine(func(m *kvstate.Machine) error {
			l.machine = m
			script(l)
			return l.err
		})
		if err != nil {
			t.Fatalf("log %d: %v", seed, err)
		}
		logs = append(logs, l.log)
	}
	return logs
}

// leader writes one log. It applies the entries, so that later commands can name the sessions, leases and revisions
// that exist.
type leader struct {
	rng     *rand.Rand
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
	batch.Budget = pick[uint64](l, 1, kvstate.EntryBudget)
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
