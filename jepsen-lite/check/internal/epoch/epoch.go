// Package epoch judges histories in which commands take acknowledged writes back.
//
// The restores of a group divide its history into epochs. The timeline of an epoch has its operations, and what
// the epoch began with: on cp the operations of earlier epochs up to the revision that was kept, on ap the values
// of a backup. In a correct store each timeline is an ordinary history, so the other checkers judge it as a
// keyspace of its own. Check judges what must hold across epochs.
package epoch

import (
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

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

// keyspace has the restores of one keyspace.
type keyspace struct {
	name   string
	ap     bool
	timed  bool             // cp without revisions
	all    group            // has a cut for each restore, for operations whose group is not known
	groups map[uint32]group // by shard
	shards int              // as far as restores and answers show

	conflict string                     // ap
	actors   map[string]int             // ap: the epoch of each actor that has acknowledged a write
	lagging  map[answerer]time.Duration // ap: until when a node may not know of a restore
}

// group has the effect of each restore on one group. Cut i ends epoch i and begins epoch i+1.
type group []cut

// cut is the effect of one restore on one group. On cp, revisions between Kept and lost may have remained.
type cut struct {
	*history.Restore
	history.RestoredGroup
	number int    // of the restore, among those of its keyspace
	lost   uint64 // the first revision that is certainly lost

	membersDown bool // see Index.membersDown
}

func (c cut) String() string {
	return "the restore of " + show.Text(c.Keyspace) + " at " + show.Time(c.T)
}

// whole reports whether the restore names every group of its keyspace.
func (c cut) whole() bool { return !c.Partial }

// New finds the epochs of a history.
func New(h *history.History) *Index {
	x := &Index{h: h, keyspaces: map[string]*keyspace{}}
	if x.unfit = x.addRestores(); x.unfit != nil {
		return x
	}
	for op, k := range x.ops {
		if shard, ok := parseShard(op.Group); ok && !slices.ContainsFunc(k.all, cut.whole) {
			k.shards = max(k.shards, int(shard)+1)
		}
	}
	x.findTimed()
	for op, k := range x.ops {
		if x.unfit = k.checkFit(op); x.unfit != nil {
			return x
		}
		k.noteLoss(op)
	}
	x.indexAP()
	x.reused, x.unfit = x.checkRevisions()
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

// groups yields the groups that were set back, by keyspace and shard.
func (x *Index) groups(yield func(*keyspace, group) bool) {
	for _, name := range slices.Sorted(maps.Keys(x.keyspaces)) {
		k := x.keyspaces[name]
		for _, shard := range slices.Sorted(maps.Keys(k.groups)) {
			if !yield(k, k.groups[shard]) {
				return
			}
		}
	}
}

func (x *Index) addRestores() *verdict.Violation {
	for i := range x.h.Restores {
		r := &x.h.Restores[i]
		k := x.keyspaces[r.Keyspace]
		if k == nil {
			k = &keyspace{name: r.Keyspace, ap: r.Mode == "ap", groups: map[uint32]group{}}
			x.keyspaces[r.Keyspace] = k
		}
		c := cut{Restore: r, number: len(k.all), membersDown: x.membersDown(r)}
		switch {
		case x.h.Order == history.SessionOrder:
			return verdict.Violationf(nil, "restores can be checked only if the history orders all operations")
		case len(r.Groups) == 0:
			return verdict.Violationf(nil, "the outcome of %s is unknown", c)
		case k.ap != (r.Mode == "ap"):
			return verdict.Violationf(nil, "%s has changed the mode", c)
		case !r.Migrates && slices.ContainsFunc(k.all, func(e cut) bool { return !e.Partial && !r.Partial && len(e.Groups) != len(r.Groups) }):
			return verdict.Violationf(nil, "%s has changed the number of groups", c)
		}
		k.all = append(k.all, c)
		// Other layouts have up to 256 shards. Their revisions are all below or all above the backup's, so any group's cut fits.
		groups := slices.Clone(r.Groups)
		for r.Migrates && len(groups) < 256 {
			groups = append(groups, history.RestoredGroup{Shard: uint32(len(groups)), Kept: groups[0].Kept, Next: groups[0].Next})
		}
		for _, c.RestoredGroup = range groups {
			g := k.groups[c.Shard]
			if r.Since >= r.Seq || len(g) > 0 && r.Since < g[len(g)-1].Seq {
				return verdict.Violationf(nil, "%s must begin before its own line, and after the previous restore", c)
			}
			if c.lost = c.Kept + 1; r.Copied > 0 {
				c.lost = math.MaxUint64 // until noteLoss finds a write
			}
			k.groups[c.Shard], k.shards = append(g, c), max(k.shards, int(c.Shard)+1)
		}
	}
	return nil
}

// checkFit returns why an operation cannot be assigned to an epoch, or nil.
func (k *keyspace) checkFit(op *history.Op) *verdict.Violation {
	_, numbered := revisionOf(op)
	_, grouped := k.groupOf(op)
	why := ""
	switch {
	case k.ap != (op.Mode == "ap"):
		why = "is on " + op.Mode
	case !grouped && (numbered || (k.ap || k.timed) && op.OK() && op.Kind != history.Watch):
		why = "names none of its groups"
	case !k.ap && !k.timed && !numbered && op.OK() && needsRevision[op.Kind]:
		why = "has no revision"
	default:
		return nil
	}
	return verdict.Violationf([]*history.Op{op}, "%s was restored, and the %s at %s %s", show.Text(op.Keyspace), op.Kind, show.Time(op.Start), why)
}

// needsRevision has the kinds of operations whose answers depend on the epoch.
var needsRevision = map[history.Kind]bool{
	history.Get: true, history.Put: true, history.Delete: true, history.CAS: true, history.Incr: true,
	history.Txn: true, history.Scan: true, history.Lock: true, history.Revoke: true, history.Count: true, history.DeletePrefix: true,
}

// noteLoss narrows what a recovery may have kept. It has lost every write that was called after its copy was
// complete, and so all later revisions.
func (k *keyspace) noteLoss(op *history.Op) {
	rev, numbered := revisionOf(op)
	if !numbered || !op.OK() || !op.Write() || op.Request != "" { // a repeated request has an earlier revision
		return
	}
	g, _ := k.groupOf(op)
	if e := g.epochOf(rev); e < len(g) && op.Begin > g[e].Copied && rev > g[e].Kept {
		g[e].lost = min(g[e].lost, rev)
	}
}

// revisionOf returns the latest revision that an operation has shown, if there is one.
func revisionOf(op *history.Op) (rev uint64, ok bool) {
	switch {
	case op.Mode == "ap":
		return 0, false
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

// groupName returns a group's name in a timeline. A restore changes the keyspace ID, so only migrating keyspaces keep it.
func (k *keyspace) groupName(name string) string {
	if k.all[0].Migrates {
		return name
	}
	return name[strings.LastIndexByte(name, '/')+1:]
}

func parseShard(name string) (shard uint32, ok bool) {
	n, err := strconv.ParseUint(name[strings.LastIndexByte(name, '/')+1:], 10, 31)
	return uint32(n), err == nil
}

// groupOf returns the group of an operation, which has no cuts if it was never set back. If the group is not
// known, it returns k.all and false.
func (k *keyspace) groupOf(op *history.Op) (_ group, known bool) {
	shard, ok := parseShard(op.Group)
	if op.Group == "" && k.shards == 1 || ok && int(shard) < k.shards {
		return k.groups[shard], true
	}
	return k.all, false
}

// epochAt returns the number of restores that had ended at seq.
func (g group) epochAt(seq int64) int {
	return sort.Search(len(g), func(i int) bool { return g[i].Seq > seq })
}

// lastBegun returns the last epoch that may have begun before seq.
func (g group) lastBegun(seq int64) int {
	last := len(g)
	for last > 0 && g[last-1].Since >= seq {
		last--
	}
	return last
}

// epochsDuring returns the first and the last epoch that may have answered an operation on cp. A watch or a read
// below strong may be answered by a replica that has not applied a restore yet.
func (g group) epochsDuring(op *history.Op) (first, last int) {
	if op.Kind == history.Watch || op.Kind == history.Hold || !record.Strong(op) {
		return 0, g.lastBegun(op.End)
	}
	return g.epochAt(op.Begin), g.lastBegun(op.End)
}

// namesKeyRevision reports whether the revision of an operation is that of the value that it has found. This
// may be from any earlier epoch.
func namesKeyRevision(op *history.Op) bool {
	seen, _ := op.Seen()
	return len(seen) > 0
}

// epochOf returns the epoch in which the group had a revision.
func (g group) epochOf(rev uint64) int {
	return sort.Search(len(g), func(i int) bool { return g[i].Next > rev })
}

// keeps reports whether a revision is certainly in the timeline of an epoch.
func (g group) keeps(epoch int, rev uint64) bool {
	return g.reaches(epoch, rev, func(c cut) bool { return rev <= c.Kept })
}

// lacks reports whether a revision is certainly not in the timeline of an epoch.
func (g group) lacks(epoch int, rev uint64) bool {
	return !g.reaches(epoch, rev, func(c cut) bool { return rev < c.lost })
}

// reaches goes from an epoch to the one whose state it began with, and so on, while the revision survives each
// cut. It reports whether it arrives at the epoch of the revision. It ends because Kept is below Next.
func (g group) reaches(epoch int, rev uint64, survives func(cut) bool) bool {
	own := g.epochOf(rev)
	for epoch > own && survives(g[epoch-1]) {
		epoch = g.epochOf(g[epoch-1].Kept)
	}
	return epoch == own
}
