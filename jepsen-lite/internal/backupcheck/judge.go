package backupcheck

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// Name is the name of the checker in reports.
const Name = "backup"

// span is when a call began and ended, by one counter of events.
type span struct{ begin, end int64 }

// write is a put of a new key with the key as its value, or an increment of a counter by one.
type write struct {
	span
	keyspace, key string
	chain         int // the writes of a chain are in one group and one session, and follow each other
	outcome       store.Outcome
	copies        int // ap: the replicas that had acknowledged it
}

// saved is a backup that was completed.
type saved struct {
	span
	keyspaces map[string]restored
	broken    error // why it could not be restored
}

// restored is what a keyspace held after a backup was restored.
type restored struct {
	mode    store.Mode
	counter bool
	lacks   int // nodes that the backup names as not having answered
	values  map[string][]string
}

// record is everything that the checker judges.
type record struct {
	writes   []write // in the order in which they ended
	backups  []saved
	failed   int  // saves that ended with an error
	lossy    bool // the faults may lose acknowledged ap writes
	recovers bool // see Config

	recoveries []span // empty if their times are unknown
}

// judge returns Fail for the first backup that breaks a promise, and Invalid if nothing was compared.
func (r record) judge() check.Result {
	res := check.Result{Name: Name, Claim: "a backup restores each group in one state, with the writes acknowledged before", Witness: []int64{}}
	required, partial := 0, 0
	for i, b := range r.backups {
		n, violation := r.judgeBackup(b)
		if violation != "" {
			res.Verdict, res.Sentence = check.Fail, fmt.Sprintf("backup %d of %d %s", i+1, len(r.backups), violation)
			return res
		}
		required += n
		if slices.ContainsFunc(slices.Collect(maps.Values(b.keyspaces)), func(k restored) bool { return k.lacks > 0 }) {
			partial++
		}
	}
	res.Verdict, res.Compared.Ops = check.Pass, required
	res.Sentence = fmt.Sprintf("%s restored, %d of them saved without some nodes; %s failed", format.Count(len(r.backups), "backup"), partial, format.Count(r.failed, "save"))
	if required == 0 {
		res.Verdict, res.Sentence = check.Invalid, "no acknowledged write preceded a backup, so there was nothing to compare: "+res.Sentence
	}
	return res
}

// judgeBackup returns the number of writes that the backup had to hold, and its first violation or "".
func (r record) judgeBackup(b saved) (required int, violation string) {
	if b.broken != nil {
		return 0, "cannot be restored: " + b.broken.Error()
	}
	for _, name := range slices.Sorted(maps.Keys(b.keyspaces)) {
		c := comparison{restored: b.keyspaces[name], backup: b.span}
		c.lossy = r.lossy && c.mode == store.AP
		c.writes = slices.DeleteFunc(slices.Clone(r.writes), func(w write) bool { return w.keyspace != name })
		if r.recovers && c.mode == store.CP {
			c.doubtEndedChains(r.recoveries)
		}
		for _, w := range c.writes {
			if c.must(w) {
				required++
			}
		}
		if violation = c.violation(); violation != "" {
			return required, fmt.Sprintf("%s, in %s", violation, name)
		}
	}
	return required, ""
}

// comparison compares one keyspace of a backup with the writes to it.
type comparison struct {
	restored
	backup span
	writes []write
	lossy  bool
}

// doubtEndedChains removes the outcome of the writes that a recovery may have taken back before the save ended. A
// recovery loses only writes that overlap it. It ends all sessions, so a chain that continued afterwards has lost nothing.
func (c comparison) doubtEndedChains(recoveries []span) {
	wentOn := make(map[int]bool)
	for _, w := range c.writes {
		wentOn[w.chain] = wentOn[w.chain] || w.outcome == store.OK && w.begin > c.backup.end
	}
	for i, w := range c.writes {
		mayLose := func(r span) bool { return r.begin < min(w.end, c.backup.end) && w.begin < r.end }
		if w.outcome == store.OK && !wentOn[w.chain] && (len(recoveries) == 0 || slices.ContainsFunc(recoveries, mayLose)) {
			c.writes[i].outcome = store.Unclear
		}
	}
}

// must reports whether the backup has to hold a write. An ap write may be missing if the nodes that did not
// answer can have been its only holders.
func (c comparison) must(w write) bool {
	return w.outcome == store.OK && w.end < c.backup.begin && !c.lossy && (c.mode == store.CP || w.copies > c.lacks)
}

// may reports whether the backup can hold a write.
func (c comparison) may(w write) bool { return w.outcome != store.Failed && w.begin < c.backup.end }

func (c comparison) violation() string {
	least, most := make(map[string]int), make(map[string]int)
	for _, w := range c.writes {
		if c.must(w) {
			least[w.key]++
		}
		if c.may(w) {
			most[w.key]++
		}
	}
	for _, key := range slices.Sorted(maps.Keys(least)) {
		if len(c.values[key]) == 0 {
			return fmt.Sprintf("lacks %s, which was acknowledged before the save began", key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c.values)) {
		if v := c.wrongValue(key, least[key], most[key]); v != "" {
			return v
		}
	}
	return c.gap()
}

// wrongValue checks a key that the backup holds. Between least and most of its writes must have been applied.
func (c comparison) wrongValue(key string, least, most int) string {
	values := c.values[key]
	switch {
	case most == 0:
		return fmt.Sprintf("holds %.80q, which was not written before the save ended", key)
	case !c.counter && !slices.Equal(values, []string{key}):
		return fmt.Sprintf("holds %.80q under %s, which is not what was written", values, key)
	case !c.counter:
		return ""
	}
	if sum, err := strconv.Atoi(values[0]); err != nil || sum < least || sum > most {
		return fmt.Sprintf("holds %.80q for the counter %s, which was between %d and %d during the save", values, key, least, most)
	}
	return ""
}

// gap finds a write whose predecessor in its chain is missing. No state of a group has that.
func (c comparison) gap() string {
	if c.counter || c.lossy {
		return ""
	}
	missing := make(map[int]string) // by chain
	for _, w := range c.writes {
		switch held := len(c.values[w.key]) > 0; {
		case held && missing[w.chain] != "":
			return fmt.Sprintf("holds %s without %s, which its session had written before", w.key, missing[w.chain])
		case !held && w.outcome == store.OK:
			missing[w.chain] = w.key
		}
	}
	return ""
}
