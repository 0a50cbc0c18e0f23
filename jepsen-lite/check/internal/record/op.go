package record

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Ref identifies a key of a keyspace.
type Ref struct{ Keyspace, Key string }

// String returns the key, after its keyspace if it has one.
func (r Ref) String() string { return show.Key(r.Keyspace, r.Key) }

// KeyOf returns the key of an operation.
func KeyOf(op *history.Op) Ref { return Ref{op.Keyspace, op.Key} }

// SortedKeys returns the keys of m, sorted by keyspace and key.
func SortedKeys[V any](m map[Ref]V) []Ref {
	return slices.SortedFunc(maps.Keys(m), func(a, b Ref) int {
		return cmp.Or(strings.Compare(a.Keyspace, b.Keyspace), strings.Compare(a.Key, b.Key))
	})
}

// GroupID identifies a group of a keyspace. Vectors of different groups are not comparable.
type GroupID struct{ Keyspace, Group string }

// GroupOf returns the group that the answer of an operation names.
func GroupOf(op *history.Op) GroupID { return GroupID{op.Keyspace, op.Group} }

// InShard reports whether the name of a group, such as 7/0 or 0, ends in a shard. The empty name is that of shard 0.
func InShard(group string, shard uint32) bool {
	return cmp.Or(group[strings.LastIndexByte(group, '/')+1:], "0") == strconv.FormatUint(uint64(shard), 10)
}

// Generation returns the ID of the keyspace in the name of a group, such as 7 for 7/0, or 0. A migration raises it.
func Generation(group string) uint64 {
	id, _ := strconv.ParseUint(group[:max(0, strings.IndexByte(group, '/'))], 10, 64)
	return id
}

// Never is a time that is later than any in a history.
const Never = time.Duration(math.MaxInt64)

// Initial reports whether the operation is the write of a value that a key had at the beginning.
func Initial(op *history.Op) bool { return op.Begin < 0 }

// Restored reports whether the operation is the initial write of a value from a backup. Only these name a group.
func Restored(op *history.Op) bool { return Initial(op) && op.Group != "" }

// EffectEnd returns the seq by which a write has taken effect, if it ever does.
func EffectEnd(op *history.Op) int64 {
	if op.Unclear() {
		return history.Open
	}
	return op.End
}

// Revision returns the revision in the answer of an operation, or 0.
func Revision(op *history.Op) uint64 {
	if op.Revision == nil {
		return 0
	}
	return *op.Revision
}

// HasSum reports whether the answer of an incr has the new sum.
func HasSum(op *history.Op) bool {
	_, err := strconv.ParseInt(op.Answer.Value, 10, 64)
	return err == nil
}

// Conflicted reports whether an operation failed because its condition did not hold.
func Conflicted(op *history.Op) bool { return op.Failed() && op.Code == store.Conflict }

// ReadBy returns the values that an operation has read, like Seen. A successful cas counts as a
// read of the value that it expected.
func ReadBy(op *history.Op) ([]string, bool) {
	if op.Kind == history.CAS && op.OK() {
		return []string{op.Expect}, true
	}
	return op.Seen()
}

// IsTyped reports whether the operation is on a counter, a set or a map.
func IsTyped(op *history.Op) bool {
	return op.Conflict == "counter" || op.Conflict == "set" || op.Conflict == "map"
}

// appends reports whether the operation is a txn that appends to a list.
func appends(op *history.Op) bool {
	return slices.ContainsFunc(op.Then, func(s history.Step) bool { return s.Kind == history.Append })
}

// Watching reports whether a key matches a watch.
func Watching(op *history.Op, key string) bool {
	if op.Key != "" {
		return key == op.Key
	}
	return strings.HasPrefix(key, op.Prefix)
}

// Level returns the level at which a read was served. If the answer does not name it, it is the
// level that was asked for, or the default of the mode.
func Level(op *history.Op) string { return levelOf(cmp.Or(op.Served, op.Level), op.Mode) }

// Asked returns the level that a read asked for, or the default of the mode.
func Asked(op *history.Op) string { return levelOf(op.Level, op.Mode) }

func levelOf(name, mode string) string {
	name = plain(name)
	switch {
	case name != "" && name != "default":
		return name
	case mode == "cp":
		return "strong"
	default:
		return "causal"
	}
}

// plain returns a level without its bound.
func plain(name string) string {
	if i := strings.IndexAny(name, "(:"); i >= 0 {
		return name[:i]
	}
	return name
}

// Strong reports whether the operation must be linearizable. On cp, that is so for all writes and
// for reads at the levels strong and quorum.
func Strong(op *history.Op) bool {
	if op.Mode != "cp" {
		return false
	}
	return op.Write() || Level(op) == "strong" || Level(op) == "quorum"
}

// AtLeastCausal reports whether the operation must see everything that its session has seen.
func AtLeastCausal(op *history.Op) bool {
	switch Level(op) {
	case "causal", "strong", "quorum", "bounded":
		return true
	}
	return op.Kind == history.CAS
}

// OwnWrites reports whether the operation must see the earlier writes of its session.
func OwnWrites(op *history.Op) bool { return AtLeastCausal(op) || Level(op) == "read-your-writes" }

// OwnReads reports whether the operation must see what its session has read before.
func OwnReads(op *history.Op) bool { return AtLeastCausal(op) || Level(op) == "monotonic" }

// Sequenced reports whether an operation must be in the one order of sequential consistency.
// Reads below causal may be older than what their session has seen.
func Sequenced(op *history.Op) bool { return op.Mode == "cp" && (op.Write() || AtLeastCausal(op)) }

// stronger maps each level to the other levels that satisfy it: those that give all of its
// guarantees. Quorum and bounded reads of a session cover its token, so they are causal, too. But a
// quorum read has no bound, and a bounded read may miss writes that a majority holds.
var stronger = map[string][]string{
	"eventual":         {"monotonic", "read-your-writes", "causal", "bounded", "quorum", "strong"},
	"monotonic":        {"causal", "bounded", "quorum", "strong"},
	"read-your-writes": {"causal", "bounded", "quorum", "strong"},
	"causal":           {"bounded", "quorum", "strong"},
	"bounded":          {"strong"},
	"quorum":           {"strong"},
}

// Weaker reports whether a read was answered below the level it asked for.
func Weaker(op *history.Op) bool {
	got, want := Level(op), Asked(op)
	return got != want && !slices.Contains(stronger[want], got)
}

// Served reports whether a call was answered at the level that was asked for. A conflict is an
// answer, too.
func Served(op *history.Op) bool {
	return Conflicted(op) || op.OK() && (op.Write() || !Weaker(op))
}

// losslessFaults lists the faults during which every node keeps running with its data.
var losslessFaults = []string{
	"partition", "isolate-leader", "ring", "oneway", "away", "bridge", "reset", "matrix", "client-cut",
	"delay", "jitter", "loss", "duplicate", "reorder", "bandwidth", "late",
	"pause", "cpu", "flood", "disk-slow", "stall", "skew", "skew-hours", "strobe", "transfer", "snapshot-restore", history.ReadOnly,
}

// MayLoseWrites reports whether a fault may lose volatile ap writes. A fault with an unknown name may.
func MayLoseWrites(f history.Window) bool { return !slices.Contains(losslessFaults, f.Fault) }
