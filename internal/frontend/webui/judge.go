package webui

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Judge checks histories. The page does not import the checkers, so that a node can be
// built without them.
type Judge interface {
	// Judge returns whether a history shows what its keyspaces promise. It takes at most a
	// few seconds.
	Judge(h *history.History) Judgement
}

// Judgement is the result of all checkers on one history.
type Judgement struct {
	Verdict  Verdict         `json:"verdict"`
	OK       int             `json:"ok"` // operations, by outcome
	Failed   int             `json:"failed"`
	Unknown  int             `json:"unknown"`
	Checkers []CheckerResult `json:"checkers"`
}

// CheckerResult is the result of one checker.
type CheckerResult struct {
	Name     string  `json:"name"`
	Claim    string  `json:"claim"` // the guarantee that was checked
	Verdict  Verdict `json:"verdict"`
	Sentence string  `json:"sentence"` // the finding
	Witness  []int64 `json:"witness"`  // IDs of the operations that prove a violation
}

// Verdict is pass, fail, unknown (it cannot be decided) or invalid (there is too little to
// judge by).
type Verdict string

const (
	fail    Verdict = "fail"
	invalid Verdict = "invalid"
)

const (
	window     = time.Minute     // age of the oldest operation in the live verdict
	judgeEvery = 2 * time.Second // interval between live verdicts
)

// verdict is the judgement of recent operations, as the page shows it.
type verdict struct {
	Judgement
	Ops int `json:"ops"`
	// Not lists the keys that were not judged, with the reason.
	Not []string `json:"not,omitempty"`

	suspects []suspect
}

// judge publishes a verdict on the last minute every judgeEvery, if a browser listens and there
// were new operations. It returns when ctx ends, or at once if the page has no judge.
func (p *Page) judge(ctx context.Context) {
	if p.cfg.Judge == nil {
		return
	}
	tick := time.NewTicker(judgeEvery)
	defer tick.Stop()
	var seen uint64
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if changes := p.opLog.changed(); changes != seen && p.broker.hasListeners() {
			seen = changes
			p.broker.setTopic("verdict", p.currentVerdict(ctx))
		}
	}
}

// verdict judges the complete history of all keys that had an operation after then.
func (t *opLog) verdict(then time.Time, judge Judge) verdict {
	v := verdict{Judgement: Judgement{Verdict: invalid, Checkers: []CheckerResult{}}}
	e, err := t.since(then, func(keyRef) bool { return true })
	for _, key := range e.truncated {
		v.Not = append(v.Not, key+": its first operations are too old and were dropped")
	}
	switch {
	case errors.Is(err, history.ErrEmpty):
		return v
	case err != nil:
		v.Not = append(v.Not, "the history cannot be read: "+err.Error())
		return v
	}
	v.Not = append(v.Not, dropUnjudgeable(e.history, t.exclusions())...)
	dropPastFaults(e.history)
	v.Judgement = judge.Judge(e.history)
	v.Ops = v.OK + v.Failed + v.Unknown
	v.suspects = findSuspects(e.history, v.Checkers)
	return v
}

// dropUnjudgeable removes the operations on keys that the checkers cannot judge, and returns the
// reasons. The checkers identify a write by its value. They cannot handle a value that was written
// twice or by another client. unclear holds the keys that are already known to be unjudgeable, and
// is modified.
func dropUnjudgeable(h *history.History, unclear map[keyRef]string) (why []string) {
	writers := make(map[keyRef]map[string]bool)
	for i := range h.Ops {
		op := &h.Ops[i]
		at := keyRef{op.Keyspace, op.Key}
		if !op.Write() {
			continue
		}
		if writers[at] == nil {
			writers[at] = make(map[string]bool)
		}
		if op.Kind == history.Put && writers[at][op.Call.Value] {
			unclear[at] = fmt.Sprintf("the value %q was written twice", shorten(op.Call.Value))
		}
		writers[at][op.Call.Value] = true
	}
	for i := range h.Ops {
		op := &h.Ops[i]
		at := keyRef{op.Keyspace, op.Key}
		seen, _ := op.Seen()
		for _, v := range seen {
			if op.Kind == history.Get && !writers[at][v] {
				unclear[at] = fmt.Sprintf("the value %q was not written through the web UI", shorten(v))
			}
		}
	}
	there := make(map[keyRef]bool)
	h.Ops = slices.DeleteFunc(h.Ops, func(op history.Op) bool {
		at := keyRef{op.Keyspace, op.Key}
		there[at] = true
		return unclear[at] != ""
	})
	maps.DeleteFunc(unclear, func(at keyRef, _ string) bool { return !there[at] })
	for _, at := range slices.SortedFunc(maps.Keys(unclear), func(a, b keyRef) int { return slices.Compare([]string{a.keyspace, a.key}, []string{b.keyspace, b.key}) }) {
		why = append(why, shorten(at.keyspace+"/"+at.key)+": "+unclear[at])
	}
	if len(why) > 5 {
		why = append(why[:5], fmt.Sprintf("and %d more", len(why)-5))
	}
	return why
}

// dropPastFaults removes the faults that ended before the first operation. A checker would
// otherwise expect reads during them.
func dropPastFaults(h *history.History) {
	if len(h.Ops) > 0 {
		h.Faults = slices.DeleteFunc(h.Faults, func(f history.Window) bool { return f.End < h.Ops[0].Begin })
	}
}

// logTimeout limits how long replicas may take to return all writes to a key.
const logTimeout = 5 * time.Second

// currentVerdict returns the verdict on the last minute. A checker may report a violation only
// because another client wrote the same key. Before a failure is shown, currentVerdict therefore
// searches the logs of the replicas for writes by others. It excludes the keys that have such
// writes, and judges again.
func (p *Page) currentVerdict(ctx context.Context) verdict {
	for {
		v := p.opLog.verdict(time.Now().Add(-window), p.cfg.Judge)
		cleared := false
		for _, key := range v.suspects {
			if why := p.exclusionReason(ctx, key); why != "" {
				p.opLog.exclude(key.keyRef, why)
				cleared = true
			}
		}
		if !cleared {
			return v
		}
	}
}

// suspect is a key on which a checker found a violation, with all operations that the page did on
// it.
type suspect struct {
	keyRef
	ops []history.Op
}

// findSuspects returns the keys of the operations that failed checkers name as witnesses.
func findSuspects(h *history.History, results []CheckerResult) (keys []suspect) {
	for _, c := range results {
		if c.Verdict != fail {
			continue
		}
		for _, op := range h.Ops {
			at := keyRef{op.Keyspace, op.Key}
			if slices.Contains(c.Witness, op.ID) && !slices.ContainsFunc(keys, func(s suspect) bool { return s.keyRef == at }) {
				keys = append(keys, suspect{keyRef: at})
			}
		}
	}
	for i := range keys {
		for _, op := range h.Ops {
			if (keyRef{op.Keyspace, op.Key}) == keys[i].keyRef {
				keys[i].ops = append(keys[i].ops, op)
			}
		}
	}
	return keys
}

// exclusionReason returns why the history of the page is not sufficient to judge a key: another
// client wrote it, or no log could be read. It returns "" if the history contains all writes.
func (p *Page) exclusionReason(ctx context.Context, key suspect) string {
	k, err := p.keyspace(ctx, key.keyspace)
	if err != nil {
		return "its keyspace is unavailable, so writes of other clients are unknown"
	}
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	nodes := []string{p.cfg.From} // all cp replicas have the same log
	if k.Mode == store.AP {
		nodes = k.Members(k.Shard(key.key))
	}
	logs := make([][]loggedWrite, len(nodes))
	clusterstate.Each(nodes, func(i int, at string) { logs[i] = p.readLog(ctx, k, key, at) })
	read := false
	for _, log := range logs {
		read = read || log != nil
		for _, write := range log {
			if !write.isOneOf(key.ops) {
				return "another client has also written it"
			}
		}
	}
	if !read {
		return "no replica is responding, so writes of other clients are unknown"
	}
	return ""
}

// loggedWrite is a write in the log of a replica.
type loggedWrite struct {
	event    store.Event
	revision uint64 // on cp only
}

// readLog returns the writes to a key that a replica has in its log, on cp from the first write of
// the page on. It returns nil if the log cannot be read completely.
func (p *Page) readLog(ctx context.Context, k shard.Keyspace, key suspect, at string) []loggedWrite {
	c, err := p.clients.at(ctx, at)
	if err != nil {
		return nil
	}
	from := uint64(1)
	if k.Mode == store.CP {
		from = firstRevision(key.ops)
	}
	w, err := c.Keyspace(k.Name).Watch(ctx, store.WatchQuery{Key: key.key, From: from}, client.Progress(), client.WithTimeout(defaultTimeout))
	if err != nil {
		return nil
	}
	defer w.Close()
	log := []loggedWrite{}
	for notices := 0; ; {
		change, err := w.Next(ctx)
		if err != nil {
			return nil
		}
		if len(change.Events) == 0 {
			if notices++; notices == 2 {
				return log // the first notice marks the start of the watch, the second the end of the log
			}
			continue
		}
		for _, e := range change.Events {
			if !e.Expired {
				log = append(log, loggedWrite{e, change.Revision})
			}
		}
	}
}

// firstRevision returns the revision of the first acknowledged write in ops, or 1 if there is none.
// No earlier write can be missing.
func firstRevision(ops []history.Op) uint64 {
	first := uint64(0)
	for i := range ops {
		if r := ops[i].Revision; ops[i].Write() && r != nil && (first == 0 || *r < first) {
			first = *r
		}
	}
	return max(first, 1)
}

// isOneOf reports whether the write is one of ops. A write with an unknown outcome is identified by
// its value.
func (t loggedWrite) isOneOf(ops []history.Op) bool {
	return slices.ContainsFunc(ops, func(op history.Op) bool {
		switch {
		case !op.Write() || op.Outcome == store.Failed:
			return false
		case op.Dot != "":
			return op.Dot == t.event.Dot
		case op.OK():
			return op.Revision != nil && *op.Revision == t.revision
		case op.Kind == history.Delete:
			return t.event.Deleted || t.event.Dot != ""
		}
		return slices.Contains(historyValues(append(t.event.Values, t.event.Value)), op.Call.Value)
	})
}
