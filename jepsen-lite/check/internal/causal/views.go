package causal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// CheckScans checks the scans and counts of ap keyspaces. All pages of a scan must have the same vector. The
// vector must be a causal cut, and must cover what the session had seen if the level promises that.
// The items must be the result of the writes in the vector, with each key once.
func (ck *Checker) CheckScans(c *verdict.Compared) (*verdict.Violation, error) {
	if !ck.r.Any(readsRangeOnAP) {
		return nil, nil
	}
	k, err := ck.indexCuts()
	if err != nil {
		return nil, err
	}
	views := &sessionViews{k: k, seen: map[sessionGroup]vector{}, ops: slices.Clone(ck.r.Ops)}
	slices.SortFunc(views.ops, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
	keys := map[string][]string{}
	for _, at := range ck.r.Keys {
		keys[at.Keyspace] = append(keys[at.Keyspace], at.Key)
	}
	for _, op := range ck.r.Ops {
		if !readsRangeOnAP(op) || !op.OK() {
			continue
		}
		v, err := k.checkScan(op, keys[op.Keyspace], views.before(op))
		if v != nil || err != nil {
			return v.SeenBy(op, fmt.Sprintf("the %s of %s at %s", op.Kind, show.Text(op.Prefix), show.Time(op.Start))), err
		}
		c.Ops++
		ck.r.CountInFault(c, op.Begin)
		for _, item := range op.Items {
			for _, s := range item.Siblings {
				if w := ck.r.Writers[record.Ref{Keyspace: op.Keyspace, Key: item.Key}][s.Value]; w != nil && w.Session != op.Session {
					c.ReadsOfOthers++
				}
			}
		}
	}
	return nil, nil
}

// sessionGroup identifies the state of a session in one group.
type sessionGroup struct {
	session string
	record.GroupID
}

// sessionViews collects, in the order of their ends, the writes of each session and the vectors of
// its scans.
type sessionViews struct {
	k    *cuts
	ops  []*history.Op // by End
	next int
	seen map[sessionGroup]vector
}

// before returns what the session of op had written or scanned when op began. It must be called in
// the order of Begin.
func (s *sessionViews) before(op *history.Op) vector {
	for ; s.next < len(s.ops) && s.ops[s.next].End < op.Begin; s.next++ {
		was := s.ops[s.next]
		at := sessionGroup{was.Session, record.GroupOf(was)}
		v := vector{}
		switch d := s.k.dots[was]; {
		case d.n > 0:
			v[d.actor] = d.n
		case readsRangeOnAP(was) && len(was.Vectors) > 0:
			v, _ = parseVector(was.Vectors[0]) // parsed without error when this scan was checked
		}
		if s.seen[at] == nil {
			s.seen[at] = vector{}
		}
		s.seen[at].join(v)
	}
	if op.Session == "" {
		return nil
	}
	return s.seen[sessionGroup{op.Session, record.GroupOf(op)}]
}

func (c *cuts) checkScan(op *history.Op, keys []string, seen vector) (*verdict.Violation, error) {
	if len(op.Vectors) == 0 {
		return nil, fmt.Errorf("the %s at %s has no version vector", op.Kind, show.Time(op.Start))
	}
	v, err := parseVector(op.Vectors[0])
	if err != nil {
		return nil, err
	}
	if c.o.r.Migrated[op.Keyspace] > 0 {
		c.addCopied(v, op)
	}
	for i, page := range op.Vectors {
		if page != op.Vectors[0] {
			return verdict.Violationf(nil, "has a page at vector %s, but page %d is at %s", op.Vectors[0], i+1, page), nil
		}
	}
	if d := v.beyond(seen); d.n > 0 && record.AtLeastCausal(op) {
		return verdict.Violationf([]*history.Op{c.byDot[op.Keyspace][d]}, "(session %s) has a version vector without %s, which its session had written or seen", show.Text(op.Session), d), nil
	}
	if v := c.missingCause(record.GroupOf(op), v, op.End); v != nil {
		return v, nil
	}
	if op.Kind == history.Count {
		return c.checkCount(op, v), nil
	}
	return c.checkItems(op, v, keys)
}

// addCopied adds the writes of former groups to the vector of a scan, because a migration keeps every acknowledged write.
// A write may be lost if only dead nodes held it. It then counts as a write of a closed actor.
func (c *cuts) addCopied(v vector, scan *history.Op) {
	losses := c.o.r.History.Losses
	for d, w := range c.byDot[scan.Keyspace] {
		survives := w.OK() && (w.W == "majority" || w.W == "all") && len(losses) == 1 && len(losses[0].Nodes) == 1
		lost := func(l history.Loss) bool { return l.Seq < scan.End && slices.Contains(l.Nodes, w.ServedBy) }
		if copied := record.Generation(w.Group) < record.Generation(scan.Group); copied && !survives && slices.ContainsFunc(losses, lost) {
			v[closedUpTo]++
		} else if copied {
			v[d.actor] = max(v[d.actor], d.n)
		}
	}
}

// checkCount checks that a count lies between the number of keys that a scan of its view must show, and the number
// that it may show.
func (c *cuts) checkCount(op *history.Op, v vector) *verdict.Violation {
	var least, most uint64
	for key, writes := range c.o.r.KeysIn(op) {
		k := record.Ref{Keyspace: op.Keyspace, Key: key}
		mayShow := func(w *history.Op) bool {
			values := []string{w.Call.Value}
			return c.checkValues(k, v, op.End, values, false) == nil && c.checkPrefixDeletes(op, k, values) == nil
		}
		if c.checkValues(k, v, op.End, nil, true) != nil {
			least++
		}
		if slices.ContainsFunc(writes, mayShow) {
			most++
		}
	}
	if op.Count < least || op.Count > most {
		return verdict.Violationf(nil, "reports %d keys, but its version vector implies at least %d and at most %d", op.Count, least, most)
	}
	return nil
}

// checkPrefixDeletes checks that a scan shows no value that its session has removed with a prefix delete.
func (c *cuts) checkPrefixDeletes(op *history.Op, k record.Ref, values []string) *verdict.Violation {
	for _, value := range values {
		for _, d := range c.o.r.PrefixDeletesOf(k, value) {
			if d.Session == op.Session && d.End < op.Begin && record.AtLeastCausal(op) {
				return verdict.Violationf([]*history.Op{d}, "shows %s of %s, although its session had deleted the prefix %s", show.Text(value), k, show.Text(d.Prefix))
			}
		}
	}
	return nil
}

// checkItems checks the result of a scan for each key in its range.
func (c *cuts) checkItems(op *history.Op, v vector, keys []string) (*verdict.Violation, error) {
	shown := map[string][]string{}
	for i, item := range op.Items {
		switch {
		case i > 0 && !record.ScannedBefore(op, op.Items[i-1].Key, item.Key):
			return verdict.Violationf(nil, "shows %s after %s", show.Text(item.Key), show.Text(op.Items[i-1].Key)), nil
		case !c.o.r.InScan(op, item.Key):
			return verdict.Violationf(nil, "shows %s", show.Text(item.Key)), nil
		}
		k := record.Ref{Keyspace: op.Keyspace, Key: item.Key}
		values, wrong, err := c.itemValues(op, k, item)
		if wrong = cmp.Or(wrong, c.checkPrefixDeletes(op, k, values)); wrong != nil || err != nil {
			return wrong, err
		}
		shown[item.Key] = values
		if wrong := c.checkValues(k, v, op.End, values, len(item.Siblings) > 0 || c.o.r.HasSiblingsPolicy(op.Keyspace)); wrong != nil {
			return wrong, nil
		}
	}
	for _, k := range keys {
		if _, there := shown[k]; there || !c.o.r.InScan(op, k) {
			continue
		}
		if wrong := c.checkValues(record.Ref{Keyspace: op.Keyspace, Key: k}, v, op.End, nil, true); wrong != nil {
			return wrong, nil
		}
	}
	return nil, nil
}

// itemValues returns the values of an item, and checks that they have the dots of their writes, unless a migration copied them.
func (c *cuts) itemValues(op *history.Op, k record.Ref, item history.Item) (values []string, wrong *verdict.Violation, err error) {
	if len(item.Siblings) == 0 {
		return []string{item.Value}, nil, nil
	}
	for _, s := range item.Siblings {
		d, err := parseDot(s.Dot)
		if err != nil {
			return nil, nil, err
		}
		values = append(values, s.Value)
		if w := c.o.r.Writers[k][s.Value]; w != nil && c.dots[w].n > 0 && c.dots[w] != d && record.Generation(w.Group) >= record.Generation(op.Group) {
			return nil, verdict.Violationf([]*history.Op{w}, "shows %s of %s with the ID %s, but its write has the ID %s", show.Text(s.Value), k, d, c.dots[w]), nil
		}
	}
	if c.o.r.LWW[k.Keyspace] && !slices.Contains(values, item.Value) {
		return nil, verdict.Violationf(nil, "serves %s for %s, which is not among its stored values: %s", show.Text(item.Value), k, show.All(values)), nil
	}
	return values, nil, nil
}

func isAP(op *history.Op, kind history.Kind) bool { return op.Kind == kind && op.Mode == "ap" }

func readsRangeOnAP(op *history.Op) bool {
	return isAP(op, history.Scan) || isAP(op, history.Count) && !record.IsTyped(op)
}

func hasAP(r *record.Record, kind history.Kind) bool {
	return r.Any(func(op *history.Op) bool { return isAP(op, kind) })
}

// CheckWatches checks the watches of ap keyspaces. Each change has a write and a vector. All writes in
// the vector were either reported before or did not match the watch. So every matching write that
// is in the last vector, but not in the one after which the watch began, must be reported once and
// after its causes. The reported value must be the state of the key after all writes up to then.
func (ck *Checker) CheckWatches(c *verdict.Compared) (watches int, v *verdict.Violation, err error) {
	if !hasAP(ck.r, history.Watch) {
		return 0, nil, nil
	}
	k, err := ck.indexCuts()
	if err != nil {
		return 0, nil, err
	}
	for _, op := range ck.r.Ops {
		if !isAP(op, history.Watch) {
			continue
		}
		watches++
		t, v, err := k.checkWatch(op)
		if v != nil || err != nil {
			return watches, v.SeenBy(op, fmt.Sprintf("the watch begun at %s", show.Time(op.Start))), err
		}
		c.Ops += len(t.reported)
		for i := range op.Changes {
			if len(op.Changes[i].Events) > 0 && ck.r.History.InFault(op.Changes[i].Seq) {
				c.ReadsInFault++
			}
		}
		for d := range t.reported {
			if w := k.byDot[op.Keyspace][d]; w != nil && w.Session != op.Session {
				c.ReadsOfOthers++
			}
		}
	}
	return watches, nil, nil
}

// watchState is the state of one watch after the changes so far.
type watchState struct {
	op       *history.Op
	since    vector // the vector after which it began
	seen     vector // writes that were reported or skipped
	floor    vector // of the last change with events; a watch may go back over the writes that it has skipped since
	reported map[dot]bool
}

func (c *cuts) checkWatch(op *history.Op) (*watchState, *verdict.Violation, error) {
	t := &watchState{op: op, reported: map[dot]bool{}}
	for i := range op.Changes {
		ch := &op.Changes[i]
		v, err := parseVector(ch.Vector)
		if err != nil {
			return t, nil, err
		}
		if i == 0 {
			if err := t.begin(ch, v); err != nil {
				return t, nil, err
			}
		}
		if d := v.beyond(t.floor); d.n > 0 {
			return t, verdict.Violationf(nil, "goes back at %s: its vector no longer includes %s, which it had reported", show.Time(ch.T), d), nil
		}
		for _, e := range ch.Events {
			if v, err := c.checkEvent(t, ch, e, v); v != nil || err != nil {
				return t, v, err
			}
		}
		if t.seen.join(v); len(ch.Events) > 0 {
			t.floor = v
		}
		if v := c.missingCause(record.GroupOf(op), v, ch.Seq); v != nil {
			return t, v.SeenBy(op, "then, at "+show.Time(ch.T)+","), nil
		}
	}
	return t, c.unreported(t), nil
}

// begin sets the vector after which the watch began. If the watch did not name one, it is the
// vector of the first change without the write of that change.
func (t *watchState) begin(ch *history.Change, v vector) (err error) {
	if t.since, err = parseVector(t.op.Since); err != nil {
		return err
	}
	if t.op.Since == "" && t.op.From == 0 {
		t.since.join(v)
		for _, e := range ch.Events {
			d, err := parseDot(e.Dot)
			if err != nil {
				return err
			}
			t.since[d.actor] = d.n - 1
		}
	}
	t.seen, t.floor = maps.Clone(t.since), t.since
	return nil
}

// checkEvent checks one event of the change ch, which has the vector v.
func (c *cuts) checkEvent(t *watchState, ch *history.Change, e history.Changed, v vector) (*verdict.Violation, error) {
	d, err := parseDot(e.Dot)
	if err != nil {
		return nil, err
	}
	k := record.Ref{Keyspace: t.op.Keyspace, Key: e.Key}
	w := c.byDot[k.Keyspace][d]
	switch {
	case !record.Watching(t.op, e.Key):
		return verdict.Violationf(nil, "reported %s, which it does not watch", k), nil
	case t.reported[d]:
		return verdict.Violationf([]*history.Op{w}, "reported %s of %s twice, the second time at %s", d, k, show.Time(ch.T)), nil
	case t.seen.has(d):
		return verdict.Violationf([]*history.Op{w}, "reported %s of %s at %s, although its version vector had already passed that write", d, k, show.Time(ch.T)), nil
	case !v.has(d) && !v.unsure(d):
		return verdict.Violationf([]*history.Op{w}, "reported %s of %s at %s with a vector that does not include it", d, k, show.Time(ch.T)), nil
	case w != nil && w.Key != e.Key:
		return verdict.Violationf([]*history.Op{w}, "reported that %s changed %s at %s, but it is a write of %s", d, k, show.Time(ch.T), record.KeyOf(w)), nil
	}
	t.reported[d] = true
	values := e.Values
	if len(values) == 0 && !e.Deleted {
		values = []string{e.Value}
	}
	if e.Deleted {
		values = nil
	}
	return c.checkValues(k, v, ch.Seq, values, c.o.r.HasSiblingsPolicy(k.Keyspace)).SeenBy(t.op, "then, at "+show.Time(ch.T)+","), nil
}

// unreported looks for a write that the watch has passed without reporting it. It skips deletes
// that may have found nothing to delete, because these are no changes.
func (c *cuts) unreported(t *watchState) *verdict.Violation {
	for _, w := range c.o.r.Ops {
		d, named := c.dots[w]
		void := w.Kind == history.Delete && (w.Covers != nil || w.Found == nil || !*w.Found)
		if !named || void || record.GroupOf(w) != record.GroupOf(t.op) || !record.Watching(t.op, w.Key) || !t.seen.has(d) || t.since.has(d) || t.since.unsure(d) || t.reported[d] {
			continue
		}
		return verdict.Violationf([]*history.Op{w}, "did not report %s of %s (%s), which its vector includes", show.Write(w), record.KeyOf(w), d)
	}
	return nil
}
