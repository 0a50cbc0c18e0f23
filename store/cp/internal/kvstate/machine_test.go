package kvstate

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

func TestRenewalRestartsTheTTLOfALease(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &state{meta: &logpb.State{}, leases: map[uint64]*logpb.Lease{1: {Id: 1, TtlMs: 1000}}}
		expiry := newExpiry(s)
		wantRemaining := func(want time.Duration, due int) {
			t.Helper()
			list, _ := expiry.Due(256)
			if got := expiry.Remaining(1); got != want || len(list) != due {
				t.Errorf("%v remain and %d leases are due, want %v and %d", got, len(list), want, due)
			}
		}
		<-time.After(700 * time.Millisecond)
		wantRemaining(300*time.Millisecond, 0)

		renewal := s.begin()
		renewal.keepAlive(&logpb.Command{Lease: 1})
		expiry.update(s, renewal.leases)
		wantRemaining(time.Second, 0)
		<-time.After(999 * time.Millisecond)
		wantRemaining(time.Millisecond, 0)
		<-time.After(time.Millisecond)
		wantRemaining(0, 1)
	})
}

// Entries of cluster versions 1 to 5 lack these fields, and other replicas have applied them without.
func TestEntriesWithoutNewerFieldsKeepTheirMeaning(t *testing.T) {
	var many token.Deps
	for keyspace := range uint64(token.MaxGroups) {
		one, err := token.DepsOf(store.GroupID{Keyspace: 100 + keyspace}, token.EncodeEntry([]token.Component{{N: 1}}))
		if err != nil {
			t.Fatal(err)
		}
		many = many.Join(one)
	}
	for _, set := range []bool{false, true} {
		m := started(t)
		batch := &logpb.Batch{Version: formatVersion, Commands: []*logpb.Command{
			{Op: logpb.Command_OP_PUT, Key: "lock", TtlMs: 60_000, Grant: set, Extendable: set},
			{Op: logpb.Command_OP_DELETE, Key: "lock"},
			{Op: logpb.Command_OP_GRANT, TtlMs: 60_000, Extendable: set},
			{Op: logpb.Command_OP_PUT, Key: "dependent", Deps: many.Encode(), ManyGroups: set},
		}}
		if _, err := m.Apply([]raftgroup.Entry{{Index: 1, Term: 2, Proposed: true, Data: encode(batch)}}); err != nil {
			t.Fatal(err)
		}

		if outlivesKey := len(m.state.leases) == 2; outlivesKey != set {
			t.Errorf("grant %t: there are %d leases", set, len(m.state.leases))
		}
		for id := range m.state.leases {
			if extended := m.Expiry().Extend(id, 2) > 0; extended != set {
				t.Errorf("extendable %t: lease %d was extended in memory: %t", set, id, extended)
			}
		}
		if accepted := !m.state.deps.Empty(); accepted != set {
			t.Errorf("many_groups %t: dependencies on %d groups were accepted: %t", set, token.MaxGroups, accepted)
		}
	}
}

func TestReplacedTTLsLeaveNoTimers(t *testing.T) {
	m := started(t)
	for index := range uint64(20) {
		batch := &logpb.Batch{Version: formatVersion, Commands: []*logpb.Command{
			{Op: logpb.Command_OP_INCREMENT, Key: "a", TtlMs: 1 << 40}, {Op: logpb.Command_OP_PUT, Key: "b", TtlMs: 1 << 30, KeepTtl: true},
			{Op: logpb.Command_OP_SET_TTL, Key: "b", TtlMs: 1 << 35},
		}}
		if _, err := m.Apply([]raftgroup.Entry{{Index: index + 1, Term: 2, Proposed: true, Data: encode(batch)}}); err != nil {
			t.Fatal(err)
		}
	}
	if k := m.Expiry(); len(k.timers) != 2 || len(k.queue) != 2 {
		t.Errorf("two keys have %d timers, and the queue has %d", len(k.timers), len(k.queue))
	}
}

func TestSessionKeepsALimitedNumberOfSteps(t *testing.T) {
	tx := started(t).state.begin()
	id := tx.openSession("").Revision
	send := func(number, lowest uint64, steps int) *logpb.Answer {
		txn := &logpb.Txn{Then: slices.Repeat([]*logpb.Step{{Op: logpb.Command_OP_PUT, Key: "k"}}, steps)}
		return tx.command(&logpb.Command{Op: logpb.Command_OP_TRANSACT, Txn: txn, Session: id, Number: number, Lowest: lowest})
	}
	wantRepeated := func(number, lowest uint64, steps int, want store.Code) {
		t.Helper()
		first, again := send(number, lowest, steps), send(number, lowest, steps)
		if len(first.Steps) != steps || again.Revision != first.Revision || again.Code != string(want) || want == "" && len(again.Steps) != steps {
			t.Errorf("request %d: %d steps, and at the repetition %d steps and %q", number, len(first.Steps), len(again.Steps), again.Code)
		}
	}
	const fit = maxKeptSteps / store.MaxTxnSteps
	for n := range uint64(fit) {
		wantRepeated(n+1, 1, store.MaxTxnSteps, "")
	}
	wantRepeated(fit+1, 1, maxShortSteps+1, store.Unknown)
	wantRepeated(fit+2, 1, maxShortSteps, "")
	wantRepeated(fit+3, 3, store.MaxTxnSteps, "")
}

func started(t *testing.T) *Machine {
	t.Helper()
	return startedWith(t, engine.Config{Memory: true, CheckCaches: true}, nil)
}

func startedWith(t *testing.T, storage engine.Config, budget *recent.Budget) *Machine {
	t.Helper()
	e, err := engine.Open(storage)
	if err != nil {
		t.Fatal(err)
	}
	m, err := Open(Config{Node: "n1", Group: store.GroupID{Keyspace: 7}, Engine: e, Recent: budget})
	if err != nil {
		t.Fatal(err)
	}
	m.Start()
	t.Cleanup(func() {
		m.Close()
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// increment returns an entry that adds one to the key k.
func increment(index uint64) raftgroup.Entry {
	batch := &logpb.Batch{Version: formatVersion, Commands: []*logpb.Command{{Op: logpb.Command_OP_INCREMENT, Key: "k", Delta: 1}}}
	return raftgroup.Entry{Index: index, Term: 2, Proposed: true, Data: encode(batch)}
}

func applyAndWant(t *testing.T, m *Machine, want string, entries ...raftgroup.Entry) {
	t.Helper()
	if _, err := m.Apply(entries); err != nil {
		t.Fatal(err)
	}
	if items, err := m.Current().Items(store.Query{Key: "k"}); err != nil || len(items) != 1 || string(items[0].Values[0]) != want {
		t.Errorf("the key has %v, %v; want %s", items, err, want)
	}
}

func TestRepeatedConflictHasALargeValue(t *testing.T) {
	m, index := started(t), uint64(0)
	apply := func(c *logpb.Command) *logpb.Answer {
		t.Helper()
		index++
		data := encode(&logpb.Batch{Version: formatVersion, Commands: []*logpb.Command{c}})
		answers, err := m.Apply([]raftgroup.Entry{{Index: index, Term: 2, Proposed: true, Data: data}})
		if err != nil {
			t.Fatal(err)
		}
		return answers[0].([]*logpb.Answer)[0]
	}
	session := apply(&logpb.Command{Op: logpb.Command_OP_OPEN_SESSION}).Revision
	create := &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Condition: logpb.Command_CONDITION_ABSENT, Session: session, Number: 1}
	for _, letter := range []string{"a", "b"} {
		value := bytes.Repeat([]byte(letter), maxKeptValue+1)
		revision := apply(&logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Value: value}).Revision
		for range 2 {
			if a := apply(create); a.Code != string(store.Conflict) || !a.Found || a.Revision != revision || !bytes.Equal(a.Value, value) {
				t.Errorf("got %s at revision %d with %d bytes, want the value %q of revision %d", a.Code, a.Revision, len(a.Value), letter, revision)
			}
		}
	}
	apply(&logpb.Command{Op: logpb.Command_OP_DELETE, Key: "k"})
	if a := apply(create); a.Code != string(store.Unknown) {
		t.Errorf("got %v when the condition holds, want Unknown", a)
	}
	if items, err := m.Current().Items(store.Query{Key: "k"}); err != nil || len(items) > 0 {
		t.Errorf("the refused command was applied: %v, %v", items, err)
	}
}

// Replicas of earlier releases store no reasons, and digests compare the rows.
func TestReasonOfAKeptAnswerIsNotStoredButSurvivesARestore(t *testing.T) {
	put := func(key string, value []byte) *logpb.Command {
		return &logpb.Command{Op: logpb.Command_OP_PUT, Key: key, Value: value}
	}
	const session = 1
	refused := []*logpb.Command{
		{Op: logpb.Command_OP_INCREMENT, Key: "large", Delta: 1, Session: session, Number: 1},
		{Op: logpb.Command_OP_INCREMENT, Key: "max", Delta: 1, Session: session, Number: 2},
		{Op: logpb.Command_OP_PUT, Key: "large", Condition: logpb.Command_CONDITION_ABSENT, Session: session, Number: 3},
	}
	large := bytes.Repeat([]byte("a"), maxKeptValue+1)
	apply := func(m *Machine, index uint64, commands ...*logpb.Command) []*logpb.Answer {
		t.Helper()
		data := encode(&logpb.Batch{Version: formatVersion, Commands: commands})
		answers, err := m.Apply([]raftgroup.Entry{{Index: index, Term: 2, Proposed: true, Data: data}})
		if err != nil {
			t.Fatal(err)
		}
		return answers[0].([]*logpb.Answer)
	}
	check := func(when string, a []*logpb.Answer) {
		t.Helper()
		if a[0].Reason != string(store.NotInteger) || a[1].Reason != string(store.Overflow) || !bytes.Equal(a[2].Value, large) {
			t.Errorf("%s: the reasons are %q and %q, and the conflict has %d bytes", when, a[0].Reason, a[1].Reason, len(a[2].Value))
		}
	}
	m := started(t)
	apply(m, 1, &logpb.Command{Op: logpb.Command_OP_OPEN_SESSION}, put("large", large), put("max", []byte("9223372036854775807")))
	check("at first", apply(m, 2, refused...))
	check("repeated", apply(m, 3, refused...))

	captured, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer captured.Release()
	var snapshot bytes.Buffer
	if err := captured.Write(&snapshot, 3, 2); err != nil {
		t.Fatal(err)
	}
	for _, why := range []store.Reason{store.NotInteger, store.Overflow, valueNotKept} {
		if bytes.Contains(snapshot.Bytes(), []byte(why)) {
			t.Errorf("the rows contain %s", why)
		}
	}
	other := started(t)
	if err := other.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	check("after a restore", apply(other, 4, refused...))
}

func TestReplayedEntriesAreSkipped(t *testing.T) {
	m := started(t)
	applyAndWant(t, m, "2", increment(1), increment(2))
	applyAndWant(t, m, "3", increment(2), increment(3))
}

func TestSnapshotHasTheStateOfItsCapture(t *testing.T) {
	from, to := started(t), started(t)
	applyAndWant(t, from, "1", increment(1))
	snapshot, err := from.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	applyAndWant(t, from, "2", increment(3))
	var b bytes.Buffer
	if err := errors.Join(snapshot.Write(&b, 2, 2), to.Restore(&b)); err != nil {
		t.Fatal(err)
	}
	applyAndWant(t, to, "2", increment(2), increment(3))
}

func TestEntryOfAnotherFormatIsNotApplied(t *testing.T) {
	m := started(t)
	_, err := m.Apply([]raftgroup.Entry{increment(1), {Index: 2, Term: 2, Proposed: true, Data: encode(&logpb.Batch{Version: formatVersion + 1})}})
	if index, _ := m.Applied(); err == nil || index != 0 {
		t.Errorf("Apply returns %v, and readers see entry %d", err, index)
	}
}
