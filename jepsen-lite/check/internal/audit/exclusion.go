package audit

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// IsTimedLock reports whether an operation has taken a lock that has a TTL and no fence, as the locks
// of Redis libraries do.
func IsTimedLock(op *history.Op) bool {
	return op.Kind == history.Lock && op.OK() && op.TTL > 0 && op.Fence == 0
}

// tenure is a successful lock. It was granted before its answer, and is valid at least until its TTL
// has passed since its call, or its holder has called unlock.
type tenure struct {
	*history.Op
	until time.Duration
}

// Exclusion checks that no two processes held a lock without fences while both were valid. One tenure can
// precede another only if it was no longer valid when the other was answered. A holder that locks again
// extends its lock.
func Exclusion(r *record.Record) verdict.Result {
	var c verdict.Compared
	tenures, released := tenuresOf(r)
	for _, k := range record.SortedKeys(tenures) {
		c.Ops += len(tenures[k])
		if v := checkTenures(k, tenures[k]); v != nil {
			return v.Result("tenures").With(c)
		}
	}
	if released == 0 {
		return verdict.Result{Verdict: verdict.Invalid, Compared: c, Sentence: "no lock was released, so the locks may work only by their TTLs"}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "tenures", Sentence: fmt.Sprintf("no lock had two holders at once (%s, %s)", show.Count(len(tenures), "lock"), show.Count(released, "release"))}
}

// tenuresOf returns the tenures of each lock, and the number of successful unlocks.
func tenuresOf(r *record.Record) (tenures map[record.Ref][]*tenure, released int) {
	type holder struct {
		lock    record.Ref
		process int
	}
	tenures, open := map[record.Ref][]*tenure{}, map[holder][]*tenure{}
	for _, op := range slices.SortedFunc(slices.Values(r.Ops), func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) }) {
		h := holder{record.KeyOf(op), op.Process}
		switch {
		case IsTimedLock(op):
			t := &tenure{op, op.Start + time.Duration(op.TTL)*time.Millisecond}
			for _, earlier := range open[h] { // the new TTL replaces theirs, and may be shorter
				earlier.until = min(earlier.until, t.until)
			}
			tenures[h.lock], open[h] = append(tenures[h.lock], t), append(open[h], t)
			open[h] = slices.DeleteFunc(open[h], func(t *tenure) bool { return t.until < op.Start })
		case op.Kind == history.Unlock:
			for _, t := range open[h] {
				t.until = min(t.until, op.Start)
			}
			if delete(open, h); op.OK() && tenures[h.lock] != nil {
				released++
			}
		}
	}
	return tenures, released
}

// checkTenures looks for two tenures of different processes of which neither can precede the other.
func checkTenures(k record.Ref, tenures []*tenure) *verdict.Violation {
	slices.SortFunc(tenures, func(a, b *tenure) int { return cmp.Compare(a.Stop, b.Stop) })
	var valid []*tenure
	for _, t := range tenures {
		valid = slices.DeleteFunc(valid, func(old *tenure) bool { return old.until <= t.Stop })
		for _, old := range valid {
			if old.Process != t.Process && old.Stop < t.until {
				return verdict.Violationf([]*history.Op{old.Op, t.Op}, "process %d got lock %s at %s, but process %d held it from %s until %s",
					t.Process, k, show.Time(t.Stop), old.Process, show.Time(old.Stop), show.Time(old.until))
			}
		}
		valid = append(valid, t)
	}
	return nil
}
