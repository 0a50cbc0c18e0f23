package scenario

import (
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

func TestMachineIsTooBusyIfItsTimersAreLate(t *testing.T) {
	for name, c := range map[string]struct {
		late time.Duration // of each of a hundred beats
		once time.Duration // of one more
		busy bool
	}{
		"on time":           {0, 0, false},
		"a little late":     {5 * time.Millisecond, 100 * time.Millisecond, false},
		"late all the time": {20 * time.Millisecond, 0, true},
		"stopped once":      {0, time.Second, true},
	} {
		var d delays
		for range 100 {
			d.add(beat + c.late)
		}
		d.add(beat + c.once)
		if why := d.tooBusy(); (why != "") != c.busy {
			t.Errorf("%s: %q", name, why)
		}
	}
}

func TestTimersAreNeverLateInVirtualTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		stop := measureDelays()
		<-time.After(time.Minute + beat/2)
		if d := stop(); d.of != time.Minute || d.longest != 0 {
			t.Errorf("%+v", d)
		}
	})
}

func TestBusyMachineIsTheReasonWhereThereIsNoVerdict(t *testing.T) {
	const why = "the machine was too busy"
	for _, c := range []struct {
		name          string
		verdict, want check.Verdict
		blamed        bool
	}{
		{"linearizable", check.Pass, check.Pass, false},
		{"linearizable", check.Fail, check.Fail, false},
		{"linearizable", check.Unknown, check.Invalid, true},
		{"nemesis", check.Invalid, check.Invalid, true},
		{"availability", check.Fail, check.Invalid, true},
		{"availability/cuts", check.Fail, check.Fail, false},
		{"liveness", check.Fail, check.Invalid, true},
	} {
		name, stage, _ := strings.Cut(c.name, "/")
		got := blameMachine([]check.Result{{Name: name, Stage: stage, Verdict: c.verdict}}, why)
		if blamed := strings.HasPrefix(got[0].Sentence, why); check.Worst(got) != c.want || blamed != c.blamed {
			t.Errorf("%s %s: %+v", c.name, c.verdict, got)
		}
	}
}

func TestBusyMachineExcusesOnlyAStalledRepair(t *testing.T) {
	for stalled, want := range map[bool]check.Verdict{true: check.Invalid, false: check.Fail} {
		r := Recording{findings: findings{faults: nemesis.Result{Rounds: 1, Violation: "a group is lost", Stalled: stalled}}}
		if got := check.Worst(blameMachine(r.ownResults(), "busy")); got != want {
			t.Errorf("stalled %t: %s, want %s", stalled, got, want)
		}
	}
}
