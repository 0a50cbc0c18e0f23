package causal

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// cuts checks the views of an ap keyspace that come with a vector: a page of a scan, or a change of
// a watch. The vector determines the writes in the view. They must be a causal cut, which has the
// causes of each of its writes. The returned values must be exactly the result of these writes.
//
// Writes are identified by their dots, which acknowledged writes report. A write without outcome
// has no dot. So it is never required in a view, but it may always be there or have superseded
// another write.
type cuts struct {
	o            *order
	dots         map[*history.Op]dot
	byDot        map[string]map[dot]*history.Op    // by keyspace
	supersededBy map[*history.Op][]*history.Op     // writes that may have superseded a put
	chains       map[record.GroupID][]chainHeights // writes of each chain to one group of a keyspace
	forgotten    map[[2]int]bool                   // caches order.mayBeForgotten
}

// chainHeights has the dots of one chain's writes to a group.
type chainHeights struct {
	chain int
	heights
}

// indexCuts builds the index of dots. It returns an error if the history has no usable causal order or
// invalid dots.
func (ck *Checker) indexCuts() (*cuts, error) {
	o, err := ck.acyclicOrder()
	if err != nil {
		return nil, err
	}
	c := &cuts{
		o: o, dots: map[*history.Op]dot{}, byDot: map[string]map[dot]*history.Op{}, forgotten: map[[2]int]bool{},
		supersededBy: map[*history.Op][]*history.Op{}, chains: map[record.GroupID][]chainHeights{},
	}
	for _, k := range ck.r.Keys {
		if err := c.indexKey(k); err != nil {
			return nil, err
		}
	}
	for i := range o.nodes {
		c.addWrite(&o.nodes[i])
	}
	return c, nil
}

// indexKey records the dots of the writes to a key, and which writes may have superseded which.
func (c *cuts) indexKey(k record.Ref) error {
	var writes []*history.Op
	for _, op := range c.o.r.ByKey[k] {
		if op.Mode != "ap" || !op.Write() || op.Failed() {
			continue
		}
		writes = append(writes, op)
		if op.Dot == "" || !op.OK() {
			continue
		}
		d, err := parseDot(op.Dot)
		if err != nil {
			return err
		}
		if c.byDot[k.Keyspace] == nil {
			c.byDot[k.Keyspace] = map[dot]*history.Op{}
		}
		if first := c.byDot[k.Keyspace][d]; first != nil {
			return fmt.Errorf("the writes %d and %d of %s have the same ID (dot) %s", first.ID, op.ID, show.Text(k.Keyspace), d)
		}
		c.dots[op], c.byDot[k.Keyspace][d] = d, op
	}
	for _, w := range writes {
		for _, by := range writes {
			if w.Kind != history.Delete && c.maySupersede(by, w) {
				c.supersededBy[w] = append(c.supersededBy[w], by)
			}
		}
	}
	return nil
}

// maySupersede reports whether by may have superseded w. A write with a context supersedes the
// values that the context covered and, on lww, perhaps also values that the read did not return. A
// write without a context supersedes everything that its coordinator had.
func (c *cuts) maySupersede(by, w *history.Op) bool {
	switch {
	case by == w:
		return false
	case slices.Contains(by.Covers, w.Call.Value):
		return true
	case by.Covers == nil:
		return w.Begin < record.EffectEnd(by) && !c.before(by, w)
	}
	return len(by.Covers) > 0 && !c.o.r.HasSiblingsPolicy(w.Keyspace) && w.Begin < by.Begin
}

// supersedes reports whether w is certainly superseded in any view that includes by.
func (c *cuts) supersedes(by, w *history.Op) bool {
	if slices.Contains(by.Covers, w.Call.Value) {
		return true
	}
	a, b := c.dots[w], c.dots[by]
	return by.Covers == nil && (c.before(w, by) || a.n > 0 && a.actor == b.actor && a.n < b.n)
}

func (c *cuts) before(a, b *history.Op) bool {
	i, known := c.o.indexes[a]
	j, too := c.o.indexes[b]
	return known && too && c.o.before(i, j)
}

// addWrite adds a write to the heights of its chain.
func (c *cuts) addWrite(n *node) {
	d, named := c.dots[n.op]
	if !named {
		return
	}
	p := record.GroupOf(n.op)
	i := slices.IndexFunc(c.chains[p], func(r chainHeights) bool { return r.chain == n.chain })
	if i < 0 {
		i = len(c.chains[p])
		c.chains[p] = append(c.chains[p], chainHeights{n.chain, heights{}})
	}
	c.chains[p][i].add(n.index, d)
}

// missingCause looks for a write in the view whose cause is missing there. seq is the time at which
// the view was returned.
func (c *cuts) missingCause(p record.GroupID, v vector, seq int64) *verdict.Violation {
	for _, to := range c.chains[p] {
		effect := c.lastIncluded(p, to.chain, v, seq)
		if effect < 0 {
			continue
		}
		for _, from := range c.chains[p] {
			if from.beyond(v, c.o.clockOf(effect)[c.o.chains[from.chain].column]).n == 0 {
				continue
			}
			if i := c.lastRequired(from.chain, effect, v); i >= 0 {
				cause, op := c.o.nodes[i].op, c.o.nodes[effect].op
				return verdict.Violationf(c.o.path(i, effect), "includes %s of %s (%s) but not the write that it depends on, %s of %s (%s)",
					show.Write(op), record.KeyOf(op), c.dots[op], show.Write(cause), record.KeyOf(cause), c.dots[cause])
			}
		}
	}
	return nil
}

// lastRequired returns the last write of a chain that v lacks although effect depends on it, or -1 if there is none.
func (c *cuts) lastRequired(chain, effect int, v vector) int {
	for _, i := range slices.Backward(c.o.chains[chain].nodes) {
		op, pair := c.o.nodes[i].op, [2]int{i, effect}
		d, named := c.dots[op]
		if !named || v.has(d) || v.unsure(d) || record.GroupOf(op) != record.GroupOf(c.o.nodes[effect].op) || !c.o.before(i, effect) {
			continue
		}
		if !c.forgotten[pair] && !c.o.mayBeForgotten(i, effect) {
			return i
		}
		c.forgotten[pair] = true
	}
	return -1
}

// lastIncluded returns the last write of a chain to the group that v includes, or -1 if there is
// none.
func (c *cuts) lastIncluded(p record.GroupID, l int, v vector, seq int64) int {
	nodes := c.o.chains[l].nodes
	for i := sort.Search(len(nodes), func(i int) bool { return c.o.nodes[nodes[i]].op.Begin > seq }) - 1; i >= 0; i-- {
		if op := c.o.nodes[nodes[i]].op; record.GroupOf(op) == p && v.has(c.dots[op]) {
			return nodes[i]
		}
	}
	return -1
}

// checkValues checks the values of a key in a view that was returned at seq. all is false if only
// the lww winner was returned. Then other values may be missing.
func (c *cuts) checkValues(k record.Ref, v vector, seq int64, values []string, all bool) *verdict.Violation {
	for _, value := range values {
		w := c.o.r.Writers[k][value]
		if w == nil {
			return verdict.Violationf(nil, "shows %s of %s, which nobody wrote", show.Text(value), k)
		}
		if d := c.dots[w]; d.n > 0 && !v.has(d) && !v.unsure(d) || w.Failed() || w.Begin > seq {
			return verdict.Violationf([]*history.Op{w}, "shows %s of %s, whose write (%s) is not in its version vector", show.Text(value), k, cmp.Or(w.Dot, "without an ID"))
		}
		for _, by := range c.supersededBy[w] {
			if v.has(c.dots[by]) && c.supersedes(by, w) {
				return verdict.Violationf([]*history.Op{w, by}, "shows %s of %s, which %s (%s) had already replaced", show.Text(value), k, show.Write(by), c.dots[by])
			}
		}
	}
	if !all && len(values) > 0 {
		return nil
	}
	for _, w := range c.o.r.ByKey[k] {
		if w.Kind == history.Put && w.TTL == 0 && v.has(c.dots[w]) && !slices.Contains(values, w.Call.Value) && !c.mayBeGone(w, v, seq) {
			return verdict.Violationf([]*history.Op{w}, "does not show %s of %s (%s), although its version vector includes that write and none that replaced it", show.Text(w.Call.Value), k, c.dots[w])
		}
	}
	return nil
}

// mayBeGone reports whether a write in the view may have superseded w.
func (c *cuts) mayBeGone(w *history.Op, v vector, seq int64) bool {
	return slices.ContainsFunc(c.supersededBy[w], func(by *history.Op) bool {
		d, named := c.dots[by]
		return v.has(d) || v.unsure(d) || !named && by.Begin < seq
	})
}

// dot identifies a write on ap by its actor and that actor's count. The zero dot means none.
type dot struct {
	actor string
	n     uint64
}

func (d dot) String() string { return d.actor + ":" + strconv.FormatUint(d.n, 10) }

// or returns the dot whose actor comes first by name, or the other one if one is zero. It makes
// results independent of the order of maps.
func (d dot) or(e dot) dot {
	if d.n == 0 || e.actor < d.actor {
		return e
	}
	return d
}

// vector has, for each actor, the number up to which its writes are included.
type vector map[string]uint64

// closedUpTo is the entry of a vector that replaces all actors that were closed up to its number.
// The history does not name these actors.
const closedUpTo = "closed"

// has reports whether v certainly includes a write.
func (v vector) has(d dot) bool { return d.n > 0 && v[d.actor] >= d.n }

// unsure reports whether it is unknown if v includes a write, because its actor may be a closed
// one. Such writes are not checked.
func (v vector) unsure(d dot) bool { return d.n > 0 && v[closedUpTo] > 0 && v[d.actor] == 0 }

// beyond returns a write that u includes and v certainly does not, or the zero dot. If there are
// several, it returns that of the first actor by name.
func (v vector) beyond(u vector) (first dot) {
	for actor, n := range u {
		if d := (dot{actor, n}); actor != closedUpTo && v[actor] < n && !v.unsure(d) {
			first = first.or(d)
		}
	}
	return first
}

func (v vector) join(u vector) {
	for actor, n := range u {
		v[actor] = max(v[actor], n)
	}
}

// parseVector parses a list "actor:n,actor:n" in any order, which may include "closed:n". The empty
// text is the empty vector.
func parseVector(text string) (vector, error) {
	v := vector{}
	if text == "" {
		return v, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		d, err := parseDot(part)
		if err != nil {
			return nil, err
		}
		v[d.actor] = max(v[d.actor], d.n)
	}
	return v, nil
}

func parseDot(text string) (dot, error) {
	actor, number, _ := strings.Cut(text, ":")
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || n == 0 || actor == "" {
		return dot{}, fmt.Errorf("%s is not a write ID (dot) of the form actor:number", show.Text(text))
	}
	return dot{actor, n}, nil
}

// heights has the highest number of each actor after each write in a sequence. It has an entry only
// where the number grows.
type heights map[string][]height

type height struct {
	index int32
	n     uint64
}

// add adds a write. Indexes must grow.
func (h heights) add(index int32, d dot) {
	list := h[d.actor]
	if len(list) == 0 || list[len(list)-1].n < d.n {
		h[d.actor] = append(list, height{index, d.n})
	}
}

// beyond returns a write, up to an index, that v certainly does not include, or the zero dot. If
// there are several, it returns that of the first actor by name.
func (h heights) beyond(v vector, index int32) (first dot) {
	for actor, list := range h {
		i, exact := slices.BinarySearchFunc(list, index, func(h height, index int32) int { return cmp.Compare(h.index, index) })
		if !exact {
			i--
		}
		if i < 0 {
			continue
		}
		if d := (dot{actor, list[i].n}); v[actor] < d.n && !v.unsure(d) {
			first = first.or(d)
		}
	}
	return first
}
