package backupcheck

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

func TestVerdicts(t *testing.T) {
	// The backup is saved between the events 10 and 20.
	puts := []write{
		{span{1, 2}, "ks", "a", 1, store.OK, 2},
		{span{3, 4}, "ks", "b", 1, store.OK, 1},
		{span{5, 6}, "ks", "refused", 1, store.Failed, 0},
		{span{7, 8}, "ks", "unknown", 1, store.Unclear, 0},
		{span{11, 12}, "ks", "c", 1, store.OK, 1},
		{span{13, 14}, "ks", "d", 1, store.OK, 1},
		{span{21, 22}, "ks", "late", 1, store.OK, 1},
	}
	var increments []write // two must count, and five may
	for _, w := range puts {
		w.key = "sum"
		increments = append(increments, w)
	}
	holding := func(keys ...string) map[string][]string {
		values := make(map[string][]string)
		for _, key := range keys {
			values[key] = append(values[key], key)
		}
		return values
	}
	sum := func(value string) restored {
		return restored{mode: store.AP, counter: true, values: map[string][]string{"sum": {value}}}
	}
	for name, c := range map[string]struct {
		restored
		lossy  bool
		broken error
		want   check.Verdict
		says   string
	}{
		"acknowledged writes":       {restored: restored{mode: store.CP, values: holding("a", "b")}, want: check.Pass},
		"concurrent writes":         {restored: restored{mode: store.CP, values: holding("a", "b", "unknown", "c")}, want: check.Pass},
		"lost write":                {restored: restored{mode: store.AP, values: holding("a")}, want: check.Fail, says: "lacks b"},
		"write of an absent node":   {restored: restored{mode: store.AP, lacks: 1, values: holding("a")}, want: check.Pass},
		"write of two nodes":        {restored: restored{mode: store.AP, lacks: 1}, want: check.Fail, says: "lacks a"},
		"cp write in a lossy run":   {restored: restored{mode: store.CP, values: holding("a")}, lossy: true, want: check.Fail, says: "lacks b"},
		"ap writes in a lossy run":  {restored: restored{mode: store.AP, values: holding("b")}, lossy: true, want: check.Invalid},
		"failed write":              {restored: restored{mode: store.CP, values: holding("a", "b", "refused")}, want: check.Fail, says: "not written"},
		"later write":               {restored: restored{mode: store.CP, values: holding("a", "b", "c", "d", "late")}, want: check.Fail, says: "not written"},
		"two states":                {restored: restored{mode: store.CP, values: holding("a", "b", "d")}, want: check.Fail, says: "d without c"},
		"doubled sibling":           {restored: restored{mode: store.AP, values: holding("a", "b", "b")}, want: check.Fail, says: "not what was written"},
		"lowest sum":                {restored: sum("2"), want: check.Pass},
		"highest sum":               {restored: sum("5"), want: check.Pass},
		"lost increment":            {restored: sum("1"), want: check.Fail, says: "between 2 and 5"},
		"doubled increment":         {restored: sum("6"), want: check.Fail, says: "between 2 and 5"},
		"file that is not restored": {broken: errors.New("damaged"), want: check.Fail, says: "cannot be restored"},
	} {
		r := record{writes: puts, lossy: c.lossy, backups: []saved{{span{10, 20}, map[string]restored{"ks": c.restored}, c.broken}}}
		if c.counter {
			r.writes = increments
		}
		if got := r.judge(); got.Verdict != c.want || !strings.Contains(got.Sentence, c.says) {
			t.Errorf("%s: %s, %q; want %s, %q", name, got.Verdict, got.Sentence, c.want, c.says)
		}
	}
	lacking := record{writes: puts, recovers: true, backups: []saved{{span{10, 20}, map[string]restored{"ks": {mode: store.CP}}, nil}}}
	if got := lacking.judge(); got.Verdict != check.Fail {
		t.Errorf("with a session that outlasts the save: %s, %q", got.Verdict, got.Sentence)
	}
	if lacking.writes = puts[:len(puts)-1]; lacking.judge().Verdict == check.Fail {
		t.Errorf("with a session that a recovery may have ended: %q", lacking.judge().Sentence)
	}
	if got := (record{writes: puts, failed: 3}).judge(); got.Verdict != check.Invalid {
		t.Errorf("without a backup: %s, %q", got.Verdict, got.Sentence)
	}
}

func TestRecoveryExcusesOnlyWritesThatOverlapIt(t *testing.T) {
	for name, tt := range map[string]struct {
		began, ended int64
		want         check.Verdict
	}{
		"before the write":  {3, 4, check.Fail},
		"until its call":    {3, 5, check.Pass},
		"from its response": {6, 8, check.Pass},
		"after the write":   {7, 8, check.Fail},
		"after the save":    {11, 12, check.Fail},
	} {
		c := Check{record: record{
			recovers: true,
			writes:   []write{{span{1, 2}, "ks", "kept", 1, store.OK, 0}, {span{5, 6}, "ks", "missing", 1, store.OK, 0}},
			backups:  []saved{{span{9, 10}, map[string]restored{"ks": {mode: store.CP, values: map[string][]string{"kept": {"kept"}}}}, nil}},
		}}
		for n := range int64(10) {
			c.events = append(c.events, time.Unix(n+1, 0))
		}
		c.NoteRecovery(time.Unix(tt.began, 0), time.Unix(tt.ended, 0))
		if got := c.record.judge(); got.Verdict != tt.want {
			t.Errorf("%s: %s, %q", name, got.Verdict, got.Sentence)
		}
	}
}
