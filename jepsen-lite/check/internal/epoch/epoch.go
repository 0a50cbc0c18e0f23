// Package epoch judges histories in which cp keyspaces are set back by restores or recoveries.
//
// The restores of a keyspace divide its history into epochs. The timeline of an epoch has its operations,
// and those of earlier epochs up to the revisions that the restores have kept. In a correct store each
// timeline is an ordinary history, so the other checkers judge it as a keyspace of its own. Check judges
// what must hold across epochs.
package epoch

import (
	"math"
	"sort"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Index has the epochs of all restored keyspaces of a history.
type Index struct {
	h         *history.History
	keyspaces map[string]*keyspace

	unfit  *verdict.Violation // why the history cannot be divided into epochs
	reused *verdict.Violation // a revision that does not fit the time of its operation
}

// keyspace has the restores of one keyspace. Restore i ends epoch i and begins epoch i+1.
type keyspace struct {
	restores []history.Restore
	groups   []group // by shard
}

// group has the effect of each restore on one group.
type group []cut

// cut is the effect of one restore on one group. Revisions between kept and lost may have remained.
type cut struct {
	kept uint64 // the last revision that certainly remains
	lost uint64 // the first revision that is certainly lost
	next uint64 // the first revision of the new epoch
}

// New finds the epochs of a history.
func New(h *history.History) *Index {
	x := &Index{h: h, keyspaces: map[string]*keyspace{}}
	if x.unfit = x.addRestores(); x.unfit != nil {
		return x
	}
	for op, k := range x.ops {
		if x.unfit = k.checkFit(op); x.unfit != nil {
			return x
		}
		k.noteLoss(op)
	}
	x.reused = x.checkRevisions()
	return x
}

// ops yields the operations on restored keyspaces. It leaves out the forbidden ones.
func (x *Index) ops(yield func(*history.Op, *keyspace) bool) {
	for i := range x.h.Ops {
		op := &x.h.Ops[i]
		if k := x.keyspaces[op.Keyspace]; k != nil && !op.Forbidden && !yield(op, k) {
			return
		}
	}
}

func (x *Index) addRestores() *verdict.Violation {
	for _, r := range x.h.Restores {
		k := x.keyspaces[r.Keyspace]
		if k == nil {
			k = &keyspace{groups: make([]group, len(r.Groups))}
			x.keyspaces[r.Keyspace] = k
		}
		switch {
		case x.h.Order == history.SessionOrder:
			return verdict.Violationf(nil, "restores can be judged only if the history orders all operations")
		case len(r.Groups) == 0:
			return verdict.Violationf(nil, "the outcome of %s is unknown", describe(r))
		case len(r.Groups) != len(k.groups):
			return verdict.Violationf(nil, "%s has changed the number of groups", describe(r))
		case r.Since >= r.Seq || len(k.restores) > 0 && r.Since < k.restores[len(k.restores)-1].Seq:
			return verdict.Violationf(nil, "%s must begin before its own line, and after the previous restore", describe(r))
		}
		k.restores = append(k.restores, r)
		for shard, g := range r.Groups {
			c := cut{kept: g.Kept, lost: g.Kept + 1, next: g.Next}
			if r.Copied > 0 {
				c.lost = math.MaxUint64 // until noteLoss finds a write
			}
			k.groups[shard] = append(k.groups[shard], c)
		}
	}
	return nil
}

func describe(r history.Restore) string {
	return "the restore of " + show.Text(r.Keyspace) + " at " + show.Time(r.T)
}

// checkFit returns why an operation cannot be assigned to an epoch, or nil.
func (k *keyspace) checkFit(op *history.Op) *verdict.Violation {
	_, numbered := revisionOf(op)
	why := ""
	switch {
	case op.Mode != "cp":
		why = "is on ap"
	case numbered && k.groupOf(op) == nil:
		why = "names none of its groups"
	case !numbered && op.OK() && needsRevision[op.Kind]:
		why = "has no revision"
	default:
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "%s was restored, and the %s at %s %s", show.Text(op.Keyspace), op.Kind, show.Time(op.Start), why)
}

// needsRevision has the kinds of operations whose answers depend on the epoch.
var needsRevision = map[history.Kind]bool{
	history.Get: true, history.Put: true, history.Delete: true, history.CAS: true, history.Incr: true,
	history.Txn: true, history.Scan: true, history.Lock: true, history.Revoke: true,
}

// noteLoss narrows what a recovery may have kept. It has lost every write that was called after its copy was
// complete, and so all later revisions.
func (k *keyspace) noteLoss(op *history.Op) {
	rev, numbered := revisionOf(op)
	if !numbered || !op.OK() || !op.Write() || op.Request != "" { // a repeated request has an earlier revision
		return
	}
	g := k.groupOf(op)
	if e := g.epochOf(rev); e < len(g) && op.Begin > k.restores[e].Copied && rev > g[e].kept {
		g[e].lost = min(g[e].lost, rev)
	}
}

// revisionOf returns the latest revision that an operation has shown, if there is one.
func revisionOf(op *history.Op) (rev uint64, ok bool) {
	switch {
	case op.Kind == history.Watch && len(op.Changes) > 0:
		return op.Changes[len(op.Changes)-1].Revision, true
	case op.Kind == history.Hold:
		return op.Guard, true
	case op.Kind == history.Lock:
		return op.Fence, op.Fence > 0
	case op.Revision == nil || op.Unclear():
		return 0, false
	}
	return *op.Revision, true
}

// shardOf returns the part of a group's name after the last slash. The part before is the ID of the keyspace,
// which the restore of a backup changes.
func shardOf(name string) string { return name[strings.LastIndexByte(name, '/')+1:] }

// groupOf returns the group of an operation, or nil if it is not known.
func (k *keyspace) groupOf(op *history.Op) group {
	if op.Group == "" && len(k.groups) == 1 {
		return k.groups[0]
	}
	shard, err := strconv.Atoi(shardOf(op.Group))
	if err != nil || shard < 0 || shard >= len(k.groups) {
		return nil
	}
	return k.groups[shard]
}

// epochAt returns the number of restores that had ended at seq.
func (k *keyspace) epochAt(seq int64) int {
	return sort.Search(len(k.restores), func(i int) bool { return k.restores[i].Seq > seq })
}

// epochsDuring returns the first and the last epoch that may have answered an operation. A watch or a read
// below strong may be answered by a replica that has not applied a restore yet.
func (k *keyspace) epochsDuring(op *history.Op) (first, last int) {
	last = sort.Search(len(k.restores), func(i int) bool { return k.restores[i].Since >= op.End })
	if op.Kind == history.Watch || op.Kind == history.Hold || !record.Strong(op) {
		return 0, last
	}
	return k.epochAt(op.Begin), last
}

// namesKeyRevision reports whether the revision of an operation is that of the value that it has found. This
// may be from any earlier epoch.
func namesKeyRevision(op *history.Op) bool {
	seen, _ := op.Seen()
	return len(seen) > 0
}

// epochOf returns the epoch in which the group had a revision.
func (g group) epochOf(rev uint64) int {
	return sort.Search(len(g), func(i int) bool { return g[i].next > rev })
}

// keeps reports whether a revision is certainly in the timeline of an epoch.
func (g group) keeps(epoch int, rev uint64) bool {
	return g.reaches(epoch, rev, func(c cut) bool { return rev <= c.kept })
}

// lacks reports whether a revision is certainly not in the timeline of an epoch.
func (g group) lacks(epoch int, rev uint64) bool {
	return !g.reaches(epoch, rev, func(c cut) bool { return rev < c.lost })
}

// reaches goes from an epoch to the one whose state it began with, and so on, while the revision survives each
// cut. It reports whether it arrives at the epoch of the revision. It ends because kept is below next.
func (g group) reaches(epoch int, rev uint64, survives func(cut) bool) bool {
	own := g.epochOf(rev)
	for epoch > own && survives(g[epoch-1]) {
		epoch = g.epochOf(g[epoch-1].kept)
	}
	return epoch == own
}
