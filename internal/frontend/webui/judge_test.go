package webui

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// did adds a successful operation on a cp keyspace.
func (t *opLog) did(client string, kind history.Kind, key, value string, revision, replaced uint64) {
	c := history.Call{Session: client, Kind: kind, Keyspace: "orders", Mode: "cp", Key: key}
	a := history.Answer{Outcome: store.OK, Revision: &revision}
	found := true
	if kind == history.Get {
		c.Level, a.Served, a.Found, a.Value, a.Values = "strong", "strong", &found, value, []string{value}
	} else {
		c.Value, a.Replaced = value, &replaced
	}
	t.complete(t.invoke(c), a)
}

// counter is a Judge that only counts the operations.
type counter struct{}

func (counter) Judge(h *history.History) Judgement {
	return Judgement{Verdict: "unknown", OK: len(h.Ops)}
}

func lately(t *opLog) verdict { return t.verdict(time.Now().Add(-window), counter{}) }

func TestWhatCannotBeJudgedIsNamed(t *testing.T) {
	opLog := newOpLog()
	opLog.did("a", history.Put, "twice", "v", 1, 0)
	opLog.did("a", history.Put, "twice", "v", 2, 1)
	opLog.did("a", history.Get, "foreign", "of somebody", 3, 0)
	opLog.did("a", history.Put, "good", "v", 4, 0)
	opLog.did("a", history.Get, "good", "v", 4, 0)
	v := lately(opLog)
	said := strings.Join(v.Not, "\n")
	for _, want := range []string{`orders/twice: the value "v" was written twice`, `orders/foreign: the value "of somebody" was not written through the web UI`} {
		if !strings.Contains(said, want) {
			t.Errorf("it does not say %s: %s", want, said)
		}
	}
	if v.Verdict != "unknown" || v.Ops != 2 {
		t.Errorf("two operations are %+v", v)
	}
}

func TestAKeyWhoseBeginningIsGoneIsNotJudged(t *testing.T) {
	opLog := newOpLog()
	opLog.did("a", history.Put, "old", "v0", 1, 0)
	for i := range maxLines / 2 {
		opLog.did("a", history.Put, "new", fmt.Sprint(i), uint64(i)+2, uint64(i)+1)
	}
	opLog.did("b", history.Get, "new", fmt.Sprint(maxLines/2-1), maxLines/2+1, 0)
	v := lately(opLog)
	if len(opLog.lines) > maxLines || len(v.Not) != 1 || !strings.Contains(v.Not[0], "orders/new") || v.Verdict != invalid {
		t.Errorf("%d lines are kept, and it says %+v", len(opLog.lines), v)
	}
}

func TestAValueOfAMegabyteHasAShortName(t *testing.T) {
	long := bytes.Repeat([]byte("m"), 1<<20)
	other := append(bytes.Clone(long[:len(long)-1]), 'n')
	if a, b := historyValue(long), historyValue(other); len(a) > maxHistoryValue || a == b {
		t.Errorf("%q and %q", a, b)
	}
}

func TestABrowserThatWasAwayTooLongBeginsAnew(t *testing.T) {
	b := newBroker()
	b.publish("log", 0)
	id := fmt.Sprintf("%s-1", b.runID)
	if c, anew := b.resume(id); anew || c.event != 1 {
		t.Errorf("%+v %t", c, anew)
	}
	for i := range maxEvents + 1 {
		b.publish("log", i)
	}
	c, anew := b.resume(id)
	if !anew {
		t.Error("it goes on over a gap")
	}
	var out bytes.Buffer
	b.writeSince(&c, &out)
	if events := strings.Count(out.String(), "event: log"); events != len(b.events) || events > maxEvents {
		t.Errorf("it is told %d events, %d are kept", events, len(b.events))
	}
	if c.event != maxEvents+2 {
		t.Errorf("it stands at %d", c.event)
	}
}
