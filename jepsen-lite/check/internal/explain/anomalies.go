package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/stale"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
)

const (
	staleRead    = "stale read"
	lostUpdate   = "lost update"
	nonMonotonic = "non-monotonic read"
)

// anomalies names the anomaly of each checker that finds only one kind.
var anomalies = map[string]string{
	"linearizable": "not linearizable", "sequential": "not sequentially consistent", "causal": "causality violation",
	"convergence": "divergent replicas", "durability": "lost write", "resurrection": "resurrected value", "siblings": lostUpdate,
	"raft": "split brain",
}

// maxSentence limits the bytes that a story quotes of the sentence of a checker.
const maxSentence = 320

// Failure explains the result of the named checker. judged is the record that the checker saw, which may be a
// rewritten copy of r.
func Failure(r, judged *record.Record, name string, res verdict.Result) *Story {
	var witness []*history.Op
	var read, missed *record.Act
	for _, op := range r.Ops {
		if slices.Contains(res.Witness, op.ID) {
			witness = append(witness, op)
		}
		if res.Miss != nil && op.ID == res.Miss.Read {
			read = actOf(op)
		}
		if res.Miss != nil && op.ID == res.Miss.Write {
			missed = actOf(op)
		}
	}
	switch {
	case read != nil && missed != nil && name == "staleness":
		return StaleRead(r, stale.Read{Act: read, Missed: missed})
	case read != nil && missed != nil:
		return inSession(r, name, read, missed, witness)
	case name == "linearizable":
		if s := notLinearizable(r, judged, witness); s != nil {
			return s
		}
	}
	t, sentence := newTeller(r, witness...), res.Sentence
	// The name of one key may begin with that of another.
	slices.SortStableFunc(witness, func(a, b *history.Op) int { return len(b.Key) - len(a.Key) })
	for _, op := range witness {
		if k := record.KeyOf(op); op.Key != "" && strings.Contains(sentence, k.String()) {
			sentence = strings.ReplaceAll(sentence, k.String(), t.key(k))
		}
	}
	if _, cycle := isolation.ParseLevel(name); !cycle && len(sentence) > maxSentence { // a cycle needs all of its steps
		sentence = strings.ToValidUTF8(sentence[:maxSentence], "") + "… (the JSON output has the rest)"
	}
	return t.tell(anomalies[name], nil, "%s", strings.TrimSuffix(strings.ReplaceAll(sentence, "\n", " "), "."))
}

// actOf returns the act of a get, put, delete or cas, or nil if it had no effect or result.
func actOf(op *history.Op) *record.Act {
	if acts := record.ActsIf(func(*history.Op) bool { return true }, []*history.Op{op}); len(acts) > 0 {
		return &acts[0]
	}
	return nil
}

func opOf(a *record.Act) *history.Op {
	if a == nil {
		return nil
	}
	return a.Op
}

// StaleRead explains a read that has missed an acknowledged write. A write that relies on such a read is a lost update.
func StaleRead(r *record.Record, read stale.Read) *Story {
	t, anomaly := newTeller(r, opOf(read.Source), read.Missed.Op, read.Op), staleRead
	if read.Writes {
		anomaly = lostUpdate
	}
	when := "acknowledged " + t.ended(read.Missed.Op, read.Op)
	if record.Initial(read.Missed.Op) {
		when = "there from the beginning"
	}
	return t.tell(anomaly, read.Op, "%s, but %s was %s", t.did(read.Act), t.written(read.Missed, read.Act), when)
}

// inSession explains a read that lacks a write of its causal past.
func inSession(r *record.Record, name string, read, missed *record.Act, witness []*history.Op) *Story {
	t := newTeller(r, append(witness, read.Op, missed.Op)...)
	var earlier *record.Act // the read by which the session has learned of the write
	for _, op := range t.ops {
		if a := actOf(op); a != nil && a.Reads && op.End < read.Call && sameSession(op, read.Op) {
			earlier = a
		}
	}
	direct := earlier != nil && earlier.Ref() == read.Ref() && earlier.Seen == missed.Value
	switch {
	case sameSession(missed.Op, read.Op) && missed.Sure && name != "monotonic-reads":
		return t.tell(staleRead, read.Op, "%s, but its own write, %s, was acknowledged %s", t.did(read), t.written(missed, read), t.ended(missed.Op, read.Op))
	case direct:
		return wentBack(t, earlier, read)
	case earlier != nil:
		return t.tell(anomalies["causal"], read.Op, "%s, but it had %s, which depends on %s", t.did(read), t.seen(earlier), t.written(missed, read))
	}
	return t.tell(anomalies["causal"], read.Op, "%s, but its session depends on %s", t.did(read), t.written(missed, read))
}

func sameSession(a, b *history.Op) bool {
	return record.Caller(a) == record.Caller(b) && (record.Caller(a) != "" || a.Process == b.Process)
}

// wentBack explains a read that returned an older value than an earlier read.
func wentBack(t *teller, earlier, read *record.Act) *Story {
	who := "it"
	if earlier.Op.Process != read.Op.Process {
		who = fmt.Sprint("client ", earlier.Op.Process)
	}
	newer := strings.Replace(t.seen(earlier), "read ", "read the newer ", 1)
	return t.tell(nonMonotonic, read.Op, "%s, but %s had %s %s", t.did(read), who, newer, t.ended(earlier.Op, read.Op))
}

// notLinearizable looks for an anomaly with a name, because a search stops at an operation that need not be the wrong
// one. It prefers the stalest read of the history, and returns nil if it finds no anomaly.
func notLinearizable(r, judged *record.Record, witness []*history.Op) *Story {
	var stalest stale.Read
	var other *Story
	for _, k := range slices.Concat(judged.Keys, judged.ActKeys) {
		if judged.Opaque(k) || len(judged.Unsupported[k.Keyspace]) > 0 {
			continue
		}
		key := newKey(judged.ActsOf(k))
		if read := key.stalest(key.Missed); clarity(read) > clarity(stalest) {
			stalest = read
		}
		if other != nil || !slices.ContainsFunc(key.reads, func(a *record.Act) bool { return has(witness, a.Op) }) {
			continue
		}
		other = cmp.Or(key.doubleUpdate(r), key.regression(r))
		if read := key.stalest(key.MissedByRevision); other == nil && read.Missed != nil && len(witness) > 1 {
			other = StaleRead(r, read)
		}
	}
	if stalest.Missed != nil {
		return StaleRead(r, stalest)
	}
	if i := slices.IndexFunc(witness, func(op *history.Op) bool { return op.Kind == history.Get && op.OK() && len(op.Values) > 1 }); i >= 0 {
		t := newTeller(r, witness[i])
		return t.tell("conflicting values", witness[i], "%s, but a single copy holds only one value", t.did(actOf(witness[i])))
	}
	return other
}

func has(ops []*history.Op, op *history.Op) bool {
	return slices.ContainsFunc(ops, func(other *history.Op) bool { return other.ID == op.ID })
}

// key has the acts of one key.
type key struct {
	*stale.Index
	reads []*record.Act // in the order of their answers
}

func newKey(acts []record.Act) key {
	k := key{Index: stale.NewIndex(acts)}
	for i := range acts {
		if acts[i].Reads && acts[i].Sure {
			k.reads = append(k.reads, &acts[i])
		}
	}
	slices.SortFunc(k.reads, func(a, b *record.Act) int { return cmp.Compare(a.Return, b.Return) })
	return k
}

// clarity ranks stale reads as examples. One that returned an old value is easier to follow than one that found none.
func clarity(read stale.Read) time.Duration {
	if read.Missed != nil && !read.Absent {
		return 4 * read.Behind()
	}
	return read.Behind()
}

// stalest returns the clearest stale read, or the zero Read.
func (k key) stalest(missed func(*record.Act) *record.Act) (worst stale.Read) {
	for _, a := range k.reads {
		if read := (stale.Read{Act: a, Missed: missed(a)}); clarity(read) > clarity(worst) {
			if s, _ := k.SourcesOf(a); s.End() < read.Missed.Return {
				read.Source = s.Last
			}
			worst = read
		}
	}
	return worst
}

// doubleUpdate looks for two conditional writes that have both replaced the same write.
func (k key) doubleUpdate(r *record.Record) *Story {
	replacedBy := map[*record.Act]*record.Act{}
	for _, a := range k.reads {
		s, known := k.SourcesOf(a)
		if !a.Writes || a.Absent || !known || s.Count != 1 {
			continue
		}
		if first := replacedBy[s.Last]; first != nil {
			t := newTeller(r, s.Last.Op, first.Op, a.Op)
			return t.tell(lostUpdate, a.Op, "%s, but %s, and only one of them may succeed", t.did(a), t.did(first))
		}
		replacedBy[s.Last] = a
	}
	return nil
}

// regression looks for a read whose value is older than that of a read which had ended before.
func (k key) regression(r *record.Record) *Story {
	type sighting struct{ read, write *record.Act }
	var newest []sighting // each has seen a later write than the one before
	for _, a := range k.reads {
		s, known := k.SourcesOf(a)
		if !known {
			continue
		}
		i, _ := slices.BinarySearchFunc(newest, a.Call, func(n sighting, seq int64) int { return cmp.Compare(n.read.Return, seq) })
		if i > 0 && newest[i-1].write.Call > s.End() {
			n := newest[i-1]
			return wentBack(newTeller(r, opOf(s.Last), n.write.Op, n.read.Op, a.Op), n.read, a)
		}
		if !a.Absent && (len(newest) == 0 || newest[len(newest)-1].write.Call < s.First.Call) {
			newest = append(newest, sighting{a, s.First})
		}
	}
	return nil
}
