package kvstate

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

const (
	mib       = 1 << 20
	largeKeys = store.MaxTxnCompared/store.MaxValue + 1
)

// loaded is a machine whose log stores large values, as that of a node does. It has largeKeys values of 1 MiB.
type loaded struct {
	*Machine
	t   *testing.T
	log raftlog.Log
	// allocated is the bytes that the last Apply has allocated.
	allocated uint64
}

func largeKey(i int) string { return fmt.Sprint("large/", i) }

func newLoaded(t *testing.T) *loaded {
	l := &loaded{Machine: startedWith(t, engine.Config{Memory: true, MemTable: 64 * mib}, nil), t: t}
	var err error
	if l.log, _, err = raftlog.OpenShared(l.cfg.Engine, l.cfg.Group, logcodec.BatchValues); err != nil {
		t.Fatal(err)
	}
	for i := range largeKeys {
		l.commit(0, putOf(largeKey(i), store.MaxValue))
	}
	return l
}

// entry stores the next entry in the log.
func (l *loaded) entry(budget uint64, commands ...*logpb.Command) raftgroup.Entry {
	last, err := l.log.LastIndex()
	data := encode(&logpb.Batch{Version: formatVersion, Budget: budget, Commands: commands})
	if err == nil {
		err = l.log.StoreLog(&raft.Log{Index: last + 1, Term: 2, Data: data})
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return raftgroup.Entry{Index: last + 1, Term: 2, Proposed: true, Data: data}
}

func (l *loaded) measure(entries ...raftgroup.Entry) []any {
	var results []any
	var err error
	l.allocated = uint64(alloctest.Bytes(func() { results, err = l.Apply(entries) }))
	if err != nil {
		l.t.Fatal(err)
	}
	return results
}

func (l *loaded) commit(budget uint64, commands ...*logpb.Command) []*logpb.Answer {
	return l.measure(l.entry(budget, commands...))[0].([]*logpb.Answer)
}

// fullLease grants a lease, and attaches as many keys as it can have.
func (l *loaded) fullLease(keyLength int) uint64 {
	id := l.commit(0, &logpb.Command{Op: logpb.Command_OP_GRANT, TtlMs: 1 << 30})[0].Lease
	var puts []*logpb.Command
	for i := range maxLeaseKeys {
		puts = append(puts, &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprintf("%d/%0*d", id, keyLength, i), Lease: id})
	}
	l.commit(0, puts...)
	return id
}

func putOf(key string, size int) *logpb.Command {
	return &logpb.Command{Op: logpb.Command_OP_PUT, Key: key, Value: bytes.Repeat([]byte("x"), size)}
}

func txnOf(comparisons []*logpb.Compare, steps ...*logpb.Step) *logpb.Command {
	return &logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: &logpb.Txn{If: comparisons, Then: steps}}
}

// comparisonsOf returns n comparisons that hold for the first large keys.
func comparisonsOf(n, keys int, relation logpb.Compare_Relation) (list []*logpb.Compare) {
	for i := range n {
		list = append(list, &logpb.Compare{Key: largeKey(i % keys), Target: logpb.Compare_TARGET_VALUE, Relation: relation, Value: []byte("y")})
	}
	return list
}

// stepsOf returns n steps on the first large keys.
func stepsOf(n, keys int, op logpb.Command_Op) (steps []*logpb.Step) {
	for i := range n {
		s := &logpb.Step{Op: op, Key: largeKey(i % keys)}
		if op == logpb.Command_OP_SET_TTL {
			s.TtlMs = 1 << 30
		}
		steps = append(steps, s)
	}
	return steps
}

// expensiveCommand draws a short command that concerns much stored data. Its sizes are at or just beyond a limit.
func expensiveCommand(rng *rand.Rand, kind int, leases []uint64) *logpb.Command {
	oneOf := func(choices ...int) int { return choices[rng.IntN(len(choices))] }
	key, keys := largeKey(rng.IntN(largeKeys)), oneOf(1, 2, largeKeys-1, largeKeys)
	switch kind {
	case 0:
		return txnOf(comparisonsOf(oneOf(1, largeKeys, store.MaxTxnSteps), keys, logpb.Compare_RELATION_NOT_EQUAL))
	case 1:
		return txnOf(comparisonsOf(oneOf(1, largeKeys, store.MaxTxnSteps), keys, logpb.Compare_RELATION_LESS))
	case 2:
		return txnOf(nil, stepsOf(oneOf(1, 4, 4, 5, maxUnbudgetedRead/store.MaxValue, store.MaxTxnSteps), keys, logpb.Command_OP_GET)...)
	case 3:
		return txnOf(nil, stepsOf(oneOf(1, 2, 3, store.MaxTxnSteps), keys, logpb.Command_OP_SET_TTL)...)
	case 4:
		put, get := &logpb.Step{Op: logpb.Command_OP_PUT, Key: "k", Value: make([]byte, 64<<10)}, &logpb.Step{Op: logpb.Command_OP_GET, Key: "k"}
		return txnOf(nil, append([]*logpb.Step{put}, slices.Repeat([]*logpb.Step{get}, oneOf(76, 77))...)...)
	case 5:
		return &logpb.Command{Op: logpb.Command_OP_PUT, Key: key, Condition: logpb.Command_Condition(oneOf(1, 2, 3))}
	case 6:
		return &logpb.Command{Op: logpb.Command_OP_INCREMENT, Key: key}
	case 7:
		return &logpb.Command{Op: logpb.Command_OP_SET_TTL, Key: key, TtlMs: 1 << 30}
	}
	return &logpb.Command{Op: logpb.Command_OP_REVOKE, Lease: leases[rng.IntN(len(leases))]}
}

const commandKinds = 9

// TestWorkOfAnEntryIsBounded fills entries as a leader may. Their work must stay within the budget plus one command,
// and it must cover what they allocate.
func TestWorkOfAnEntryIsBounded(t *testing.T) {
	const (
		mostOfOneCommand = store.MaxTxnCompared + store.MaxTxnRead + store.MaxRequest
		commands         = 1024
		steps            = 2048
		// A value that is written again is loaded, and encoded twice. The rest is for steps, results and the engine.
		allocatedPerWork, allocatedBesides = 4, 24 * mib
	)
	l := newLoaded(t)
	leases := []uint64{l.fullLease(8), l.fullLease(8), l.fullLease(leaseKeyBytes/maxLeaseKeys - 8)}
	for seed := range 3 * commandKinds {
		rng := rand.New(rand.NewPCG(uint64(seed), 0))
		var batch []*logpb.Command
		for size := 0; len(batch) < commands && size < steps; {
			kind := seed
			if seed >= commandKinds {
				kind = rng.IntN(commandKinds)
			}
			c := expensiveCommand(rng, kind, leases)
			batch = append(batch, c)
			size += len(c.Txn.GetIf()) + len(c.Txn.GetThen())
		}
		batch = append(batch, putOf("neighbor", 1))

		var works []uint64
		probe := l.state.begin()
		for _, c := range batch {
			works = append(works, probe.workOf(c))
		}
		work := uint64(0)
		answers := l.commit(EntryBudget, batch...)
		for i, a := range answers {
			if a.PostponedWork == 0 && a.Code != string(store.NotFound) { // a lease is revoked only once
				work += works[i]
			}
		}
		if answers[0].PostponedWork > 0 || answers[len(answers)-1].Code != "" {
			t.Fatalf("seed %d: the first command got %.100v, and a small put %v", seed, answers[0], answers[len(answers)-1])
		}
		if work > EntryBudget+mostOfOneCommand || l.allocated > allocatedPerWork*work+allocatedBesides {
			t.Fatalf("seed %d: %d commands did %d MiB of work, and allocated %d MiB", seed, len(batch), work/mib, l.allocated/mib)
		}
	}
}

func TestTransactionLimitsOnStoredValues(t *testing.T) {
	const get, less = logpb.Command_OP_GET, logpb.Compare_RELATION_LESS
	l := newLoaded(t)
	l.commit(0, putOf("rest", store.MaxTxnRead-4*store.MaxValue), putOf("byte", 1))
	atLimit := append(stepsOf(4, 4, get), &logpb.Step{Op: get, Key: "rest"})
	beyond := append(slices.Clone(atLimit), &logpb.Step{Op: get, Key: "byte"})
	writing := append(slices.Clone(beyond), &logpb.Step{Op: logpb.Command_OP_DELETE, Key: "none"})
	for name, c := range map[string]struct {
		command              *logpb.Command
		budgeted, unbudgeted store.Code
	}{
		"gets at the limit":        {txnOf(nil, atLimit...), "", ""},
		"gets beyond it":           {txnOf(nil, beyond...), store.TooLarge, store.TooLarge},
		"gets beyond it, a write":  {txnOf(nil, writing...), store.TooLarge, store.Unknown},
		"comparisons at the limit": {txnOf(comparisonsOf(store.MaxTxnSteps, largeKeys-1, less)), "", ""},
		"comparisons beyond it":    {txnOf(comparisonsOf(largeKeys, largeKeys, less)), store.TooLarge, ""},
		"comparisons by size":      {txnOf(comparisonsOf(largeKeys, largeKeys, logpb.Compare_RELATION_NOT_EQUAL)), "", ""},
	} {
		for budget, want := range map[uint64]store.Code{EntryBudget: c.budgeted, 0: c.unbudgeted} {
			a := l.commit(budget, c.command)[0]
			if a.Code != string(want) || a.Held != (want == "") {
				t.Errorf("%s, with a budget of %d: held is %t, code %q: %s", name, budget, a.Held, a.Code, a.Msg)
			}
		}
	}
	read := 0
	for _, s := range l.commit(EntryBudget, txnOf(nil, atLimit...))[0].Steps {
		read += bytes.Count(s.Value, []byte("x"))
	}
	if read != store.MaxTxnRead {
		t.Errorf("the gets at the limit returned %d bytes", read)
	}
}

// Logs of 0.9.0 have entries without a budget. A replica that applies them after a start, or as a follower, must store
// the rows that the leader has stored.
func TestUnawaitedEntryLoadsNoResults(t *testing.T) {
	leader, follower := newLoaded(t), newLoaded(t)
	open := &logpb.Command{Op: logpb.Command_OP_OPEN_SESSION}
	session := leader.commit(0, open)[0].Revision
	follower.commit(0, open)
	var batch []*logpb.Command
	for range 12 {
		batch = append(batch,
			txnOf(comparisonsOf(store.MaxTxnSteps, largeKeys, logpb.Compare_RELATION_NOT_EQUAL)),
			txnOf(nil, stepsOf(2, largeKeys, logpb.Command_OP_GET)...),
			txnOf(nil, stepsOf(maxUnbudgetedRead/store.MaxValue, largeKeys, logpb.Command_OP_GET)...),
			&logpb.Command{Op: logpb.Command_OP_PUT, Key: largeKey(0), Condition: logpb.Command_CONDITION_ABSENT},
		)
	}
	for i, c := range batch {
		c.Session, c.Number, c.Lowest = session, uint64(i+1), 1
	}
	leader.commit(0, batch...)
	entry := follower.entry(0, batch...)
	entry.Unawaited = true
	if result := follower.measure(entry)[0]; result != nil || follower.allocated > 8*mib {
		t.Errorf("the follower allocated %d MiB, and has a result: %t", follower.allocated/mib, result != nil)
	}
	if !maps.Equal(leader.rows(), follower.rows()) {
		t.Error("the rows of the leader and the follower differ")
	}
}

func (l *loaded) rows() map[string]string {
	rows := make(map[string]string)
	var failed error
	for key, row := range l.Current().Scan([]byte{generations}, []byte{generations + 1}, &failed) {
		rows[string(key)] = string(row)
	}
	if failed != nil {
		l.t.Fatal(failed)
	}
	return rows
}

func TestLongBacklogIsCommittedInSteps(t *testing.T) {
	l := newLoaded(t)
	for _, between := range [][]*logpb.Command{nil, deletion("none", PrefixBudget)} {
		var entries []raftgroup.Entry
		for i := range largeKeys {
			entries = append(entries, l.entry(EntryBudget, &logpb.Command{Op: logpb.Command_OP_SET_TTL, Key: largeKey(i), TtlMs: 1 << 30}))
			if between != nil {
				entries = append(entries, l.entry(EntryBudget, between...))
			}
		}
		results := l.measure(entries...)
		if v := l.Current(); slices.Contains(results, nil) || v.Leases != largeKeys || len(v.Recent) > EntryBudget/store.MaxValue {
			t.Errorf("%d keys have a TTL, and the last view holds %d values", v.Leases, len(v.Recent))
		}
	}
}

func TestMachineIsInNoDiskCallWhileItComputes(t *testing.T) {
	m := started(t)
	applyEach(t, m, []*logpb.Command{putOf("a", 1), putOf("b", 1)})
	var inCalls []uint64
	rows := func(yield func(int, int) bool) {
		for range 2 {
			inCalls = append(inCalls, m.DiskCall())
			yield(0, 0)
		}
	}
	for range onDisk(&m.state.disk, rows) {
		if call := m.DiskCall(); call != 0 {
			t.Errorf("in call %d between two rows", call)
		}
	}
	if slices.Contains(inCalls, 0) || inCalls[0] == inCalls[1] || m.DiskCall() != 0 {
		t.Errorf("the rows were read in the calls %v, and the machine is now in %d", inCalls, m.DiskCall())
	}
}

func TestLeaseTakesFewerLongKeys(t *testing.T) {
	const most = leaseKeyBytes / store.MaxKey
	l := newLoaded(t)
	lease := l.commit(0, &logpb.Command{Op: logpb.Command_OP_GRANT, TtlMs: 1000})[0].Lease
	put := func(i, length int) *logpb.Command {
		return &logpb.Command{Op: logpb.Command_OP_PUT, Key: fmt.Sprintf("%0*d", length, i), Lease: lease}
	}
	var fill []*logpb.Command
	for i := range most {
		fill = append(fill, put(i, store.MaxKey))
	}
	further := put(most, store.MaxKey)
	inTxn := txnOf(nil, &logpb.Step{Op: further.Op, Key: further.Key, Lease: lease})
	var codes []string
	for _, a := range l.commit(EntryBudget, append(fill, further, inTxn, fill[0], put(0, leaseKeyBytes/(most+1)))...)[most-1:] {
		codes = append(codes, a.Code)
	}
	if want := []string{"", "TooLarge", "TooLarge", "", ""}; !slices.Equal(codes, want) {
		t.Errorf("got %q, want %q", codes, want)
	}
	if a := l.commit(0, further)[0]; a.Code != "" {
		t.Errorf("in an entry without a budget: %v", a)
	}
}

func TestRevokeDeletesKeysOfTheSameEntry(t *testing.T) {
	m := started(t)
	lease := applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_GRANT, TtlMs: 1000}})[0].Lease
	put := func(key string, lease uint64) *logpb.Command {
		return &logpb.Command{Op: logpb.Command_OP_PUT, Key: key, Lease: lease}
	}
	applyEach(t, m, []*logpb.Command{put("stays", lease), put("leaves", lease), put("returns", lease)})
	applyEach(t, m, []*logpb.Command{
		put("leaves", 0), put("returns", 0), put("returns", lease), put("new", lease), {Op: logpb.Command_OP_REVOKE, Lease: lease},
	})
	var deleted []string
	recent := m.Current().Recent
	for _, e := range recent[len(recent)-1].Events {
		deleted = append(deleted, e.Key)
	}
	if got := strings.Join(deleted, " "); got != "new returns stays" {
		t.Errorf("the revocation deleted %s", got)
	}
}

func TestChangesOfOneTTLShareTheValue(t *testing.T) {
	l := newLoaded(t)
	l.commit(0, slices.Repeat([]*logpb.Command{{Op: logpb.Command_OP_SET_TTL, Key: largeKey(0), TtlMs: 1 << 30}}, 64)...)
	if l.allocated > 16*mib {
		t.Errorf("an entry without a budget allocated %d MiB", l.allocated/mib)
	}
}

func TestRowsOfKeptAnswersCountAsWork(t *testing.T) {
	l := newLoaded(t)
	l.commit(0, putOf("k", maxKeptValue))
	session := l.commit(0, &logpb.Command{Op: logpb.Command_OP_OPEN_SESSION})[0].Revision
	conflict := func(number uint64) *logpb.Command {
		return &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Condition: logpb.Command_CONDITION_ABSENT, Session: session, Number: number, Lowest: 1}
	}
	var fill []*logpb.Command
	for i := range uint64(answersInRow - 1) {
		fill = append(fill, conflict(answersInRow+i))
	}
	l.commit(0, fill...)
	answers := l.commit(1, conflict(1), conflict(2*answersInRow-1), conflict(2*answersInRow))
	if answers[1].PostponedWork != answersInRow*maxKeptValue || answers[2].PostponedWork != 0 {
		t.Errorf("a full row needs %d of work, and an empty one %d", answers[1].PostponedWork, answers[2].PostponedWork)
	}
}

func TestDeletePrefixTakesFewerLongKeys(t *testing.T) {
	l := newLoaded(t)
	for i := range 2 * keyByteCost {
		l.commit(0, putOf(fmt.Sprintf("p/%0*d", store.MaxKey-2, i), 0))
	}
	command := deletion("p/", keyByteCost*store.MaxKey)
	if with, without := l.commit(EntryBudget, command...)[0], l.commit(0, command...)[0]; with.Deleted != 1 || without.Deleted != keyByteCost {
		t.Errorf("an entry with a budget deleted %d keys, and one without %d", with.Deleted, without.Deleted)
	}
}
