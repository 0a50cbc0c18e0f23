package epoch

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// This file makes the timelines of ap keyspaces. Their answers have no revisions, so the ID of the keyspace and
// the node that answered assign an operation to an epoch.

// learnTime is how long a node that was cut off during a restore may serve the old group once the faults are healed.
const learnTime = 2 * time.Second

// answerer identifies a node after one restore of a keyspace.
type answerer struct {
	node    string
	restore int
}

// indexAP finds out when each node must know of each restore, and the epoch of each actor.
func (x *Index) indexAP() {
	for _, k := range x.keyspaces {
		k.lagging, k.actors = map[answerer]time.Duration{}, map[string]int{}
	}
	for op, k := range x.ops {
		k.conflict = cmp.Or(k.conflict, op.Conflict)
		if !k.ap || !op.OK() || op.Kind == history.Watch {
			continue
		}
		for _, c := range k.all[:k.all.lastBegun(op.Begin)] {
			if at := (answerer{op.ServedBy, c.number}); k.lagging[at] == 0 { // its first answer since
				back := max(c.T, op.Stop)
				k.lagging[at] = max(back, x.lastHeal(back)) + learnTime
			}
		}
		if first, last := k.epochsAP(op); first == last && op.Dot != "" {
			k.actors[actorOf(op.Dot)] = first
		}
	}
}

// lastHeal returns the end of all faults that have begun by t, or 0 if there are none.
func (x *Index) lastHeal(t time.Duration) (healed time.Duration) {
	for _, w := range x.h.Faults {
		if w.Start <= t {
			healed = max(healed, w.Stop)
		}
	}
	return healed
}

// membersDown reports whether r is a recovery whose former members were certainly not running. The fault group-lost
// kills them. During any other fault they may only be cut off, or may miss a change of the cluster's nodes.
func (x *Index) membersDown(r *history.Restore) bool {
	return r.Partial && !slices.ContainsFunc(x.h.Faults, func(f history.Window) bool {
		return f.Begin < r.Seq && r.Since < f.End && f.Fault != "group-lost"
	})
}

// keptUntil returns the seq from which a fault may lose the values that cut i has restored, or history.Open. The
// faults that make restores kill nodes only before each restore.
func (x *Index) keptUntil(g group, i int) int64 {
	until := int64(history.Open)
	for _, f := range x.h.Faults {
		makesCut := f.Begin <= g[i].Since && (f.Fault == "backup-restore" || f.Fault == "group-lost")
		switch {
		case !g[i].Volatile || f.End <= g[i].Since || !record.MayLoseWrites(f):
		case !makesCut:
			until = min(until, f.Begin)
		case i+1 < len(g) && g[i+1].Since < f.End:
			until = min(until, g[i+1].Since)
		}
	}
	return until
}

func actorOf(dot string) string {
	actor, _, _ := strings.Cut(dot, ":")
	return actor
}

// epochsAP returns the first and the last epoch that may have answered an operation on ap.
func (k *keyspace) epochsAP(op *history.Op) (first, last int) {
	g, _ := k.groupOf(op)
	last = g.lastBegun(op.End)
	if op.Kind == history.Watch || op.Kind == history.DeletePrefix { // it has no answer that names a node
		if first, last, ok := k.epochsOfActors(op); ok {
			return first, last
		}
		return 0, last
	}
	id := record.Generation(op.Group)
	for i, c := range g[:last] {
		switch {
		case c.NewID > 0 && id > 0 && id < c.NewID:
			return first, i
		case c.NewID > 0 && id > 0, k.knows(op, c):
			first = i + 1
		}
	}
	return first, last
}

// knows reports whether the node that answered an operation certainly knew of a cut.
func (k *keyspace) knows(op *history.Op, c cut) bool {
	if c.membersDown && op.Begin > c.Seq {
		return true // a former member that starts again does not serve the group
	}
	until, answered := k.lagging[answerer{op.ServedBy, c.number}]
	return op.Begin > c.Since && slices.Contains(c.Start().Outsiders, op.ServedBy) || answered && op.Start > until
}

// epochsOfActors returns the first and the last epoch of the actors in the vectors of a watch. ok is false if
// none of them is known.
func (k *keyspace) epochsOfActors(watch *history.Op) (first, last int, ok bool) {
	note := func(vector string) {
		for dot := range strings.SplitSeq(vector, ",") {
			if epoch, known := k.actors[actorOf(dot)]; known && ok {
				first, last = min(first, epoch), max(last, epoch)
			} else if known {
				first, last, ok = epoch, epoch, true
			}
		}
	}
	note(watch.Since)
	for _, ch := range watch.Changes {
		note(ch.Vector)
	}
	return first, last, ok
}

// restoredWrites returns a write for each value with which an ap epoch begins. They come before all other
// operations, and every replica holds them. The writes of values that may be lost again have no outcome.
func (x *Index) restoredWrites() []history.Op {
	var writes, volatile []history.Op
	for k, g := range x.groups {
		for i, c := range g {
			mayBeLost := x.keptUntil(g, i) != history.Open
			for _, v := range c.Start().Values {
				w := k.writeOf(v)
				w.Keyspace, w.Group = k.timeline(g, i+1), k.groupName(fmt.Sprint(c.NewID, "/", c.Shard))
				if mayBeLost {
					w.Outcome, w.End = store.Unclear, history.Open
					volatile = append(volatile, w)
				} else {
					writes = append(writes, w)
				}
			}
		}
	}
	var begin int64
	if len(x.h.Ops) > 0 {
		begin = min(begin, x.h.Ops[0].Begin)
	}
	for i := range writes {
		w := &writes[i]
		w.Begin = begin - 2*int64(len(writes)-i) - 1
		w.ID, w.End = w.Begin, w.Begin+1
		if record.IsTyped(w) {
			w.End = begin - 1 // no value of a field replaces another
		}
	}
	for i := range volatile {
		volatile[i].ID = begin - 2*int64(len(writes)+i+1)
	}
	return append(writes, volatile...)
}

// writeOf returns the write that leaves a saved value.
func (k *keyspace) writeOf(v history.SavedValue) history.Op {
	w := history.Op{Call: history.Call{
		Process: -1, Kind: history.Put, Mode: "ap", Conflict: k.conflict, W: "all", Covers: []string{},
		Key: v.Key, Field: v.Field, Value: v.Value, Tenure: history.Tenure{TTL: v.Expires},
	}, Answer: history.Answer{Outcome: store.OK}}
	switch k.conflict {
	case "counter":
		w.Kind, w.Call.Value = history.Incr, ""
		w.Delta, _ = strconv.ParseInt(v.Value, 10, 64) // the nearest value within 64 bits, as in a restore
	case "set":
		w.Kind, w.Field, w.Call.Value = history.Add, "", v.Field
	}
	return w
}

// backups returns the backups from which ap groups were restored, as dumps of the timelines in which they were
// saved. The checkers of replicas expect a dump of every group of a timeline, and one state of each.
func (x *Index) backups() (dumps []history.Replica) {
	dumped := map[string]bool{}
	for i := range x.h.Restores {
		r := &x.h.Restores[i]
		k := x.keyspaces[r.Keyspace]
		timeline, ok := k.timelineOfBackup(r)
		if !ok || dumped[timeline] {
			continue
		}
		dumped[timeline] = true
		for _, g := range r.Groups {
			dumps = append(dumps, k.dumpOf(g, timeline, r.Saved))
		}
	}
	return dumps
}

// timelineOfBackup returns the timeline in which the backup of a restore was saved. ok is false if that is not
// certain, or if the timeline has other groups than the restore.
func (k *keyspace) timelineOfBackup(r *history.Restore) (timeline string, ok bool) {
	if !k.ap || r.Saved == nil {
		return "", false
	}
	for _, restored := range r.Groups {
		g := k.groups[restored.Shard]
		epoch, known := g.savedIn(cut{Restore: r})
		if !known || epoch == len(g) || len(g[epoch].Groups) != len(r.Groups) {
			return "", false
		}
		name := k.timeline(g, epoch)
		if timeline != "" && name != timeline || epoch > 0 && r.Saved.ID < g[epoch-1].NewID {
			return "", false
		}
		timeline = name
	}
	return timeline, true
}

func (k *keyspace) dumpOf(g history.RestoredGroup, timeline string, saved *history.Save) history.Replica {
	rep := history.Replica{
		Node: "backup", Keyspace: timeline, Group: fmt.Sprint(g.Shard), Since: saved.Since, Seq: saved.Until + 1, Whole: true, Backup: true,
	}
	values := g.Start().Values
	for i, v := range values {
		if i == 0 || v.Key != values[i-1].Key {
			rep.Keys = append(rep.Keys, history.Dump{Node: rep.Node, Keyspace: timeline, Group: rep.Group, Key: v.Key})
		}
		d := &rep.Keys[len(rep.Keys)-1]
		d.Siblings = append(d.Siblings, history.Sibling{Dot: fmt.Sprint("backup:", i+1), Field: v.Field, Value: v.Value})
		if k.conflict == "counter" {
			d.Value = &v.Value
		}
	}
	return rep
}

// copierAP copies ap operations to their timelines. It must be given the operations in the order of their calls.
type copierAP struct {
	restored map[value]bool
	lastRead map[reader][2]int    // its first and last epoch
	groups   map[record.Ref]group // of the keys whose group a response has named
}

// value identifies a value of a register in a timeline.
type value struct{ timeline, key, value string }

// reader identifies a key that a process has read.
type reader struct {
	process int
	record.Ref
}

func newCopierAP(restored []history.Op) *copierAP {
	c := &copierAP{restored: map[value]bool{}, lastRead: map[reader][2]int{}, groups: map[record.Ref]group{}}
	for i := range restored {
		if w := &restored[i]; !record.IsTyped(w) {
			c.restored[value{w.Keyspace, w.Key, w.Call.Value}] = true
		}
	}
	return c
}

// groupOf returns the group of an operation. A call on one key that has not succeeded names none, and gets that of an
// earlier call on its key.
func (c *copierAP) groupOf(k *keyspace, op *history.Op) group {
	g, named := k.groupOf(op)
	if op.Kind != history.Get && !op.Write() || op.Kind == history.DeletePrefix {
		return g
	}
	if named {
		c.groups[record.KeyOf(op)] = g
	} else if earlier, ok := c.groups[record.KeyOf(op)]; ok && !op.OK() {
		return earlier
	}
	return g
}

// appendCopies appends a copy of an operation for each timeline that it is part of. If several epochs may have
// answered it, a read is left out, and a write has no outcome in any of them.
func (c *copierAP) appendCopies(ops []history.Op, k *keyspace, op *history.Op) []history.Op {
	g := c.groupOf(k, op)
	first, last := k.epochsAP(op)
	at := reader{op.Process, record.KeyOf(op)}
	if op.Kind == history.Get && op.OK() {
		c.lastRead[at] = [2]int{first, last}
	}
	in := *op
	in.Group = k.groupName(op.Group)
	read, hasRead := c.lastRead[at]
	covers := hasRead && len(op.Covers) > 0
	switch {
	case op.Write() && op.Unclear(): // it may be applied later, or by a node that is behind
		first, last = 0, len(g)
	case !op.OK() && len(op.Changes) == 0:
		first, last = g.epochAt(op.Begin), g.epochAt(op.Begin)
	case !op.Write() && first != last:
		return ops
	case first != last, covers && read[0] != read[1] && read[1] >= first:
		in = withoutOutcome(in)
	case first < g.lastBegun(op.End): // its session may have dropped what it saw in this epoch
		in.Session, in.Client = "", ""
	}
	for epoch := first; epoch <= last; epoch++ {
		in.Keyspace, in.Covers = k.timeline(g, epoch), op.Covers
		if covers && read[1] < epoch {
			in.Covers = []string{} // a restored value has another dot than the one that was read
		}
		if in.OK() || !c.restored[value{in.Keyspace, in.Key, in.Call.Value}] {
			ops = append(ops, in)
		}
	}
	return ops
}
