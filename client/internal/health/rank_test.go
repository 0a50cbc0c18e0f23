package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// replay returns a node after a history of events and pauses. Its calls have the given class.
func replay(t *testing.T, class Class, history string) *Node {
	n := New("n1", false, defaults, func(_, _ circuitbreaker.State) {})
	group := map[store.GroupID]bool{{}: true}
	call := func(v Verdict, class Class, took time.Duration) func() {
		return func() { (&Permit{Node: n, Class: class, Began: time.Now().Add(-took)}).Done(v) }
	}
	report := func(r Report) func() { return func() { n.NoteReport(r, time.Now(), 80*time.Millisecond) } }
	events := map[string]func(){
		"answer": call(Answered, class, 0), "slow-answer": call(Answered, class, 3*time.Second),
		"timeout": call(TimedOut, class, time.Second), "cancel": call(CallerLeft, class, 0),
		"report": report(Report{}), "no-majority": report(Report{NoMajority: group}), "not-serving": report(Report{NotServing: group}),
		"ping": func() { n.BeginPing() }, "lost": func() { n.EndPing(TimedOut) }, "near": func() { n.near = true },
		"assess":       func() { n.Assess(&Need{}, time.Now()) },
		"served":       func() { (&Permit{Node: n, Class: class, Began: time.Now()}).Served(time.Now(), 1) },
		"ping-lost":    func() { n.BeginPing(); n.EndPing(TimedOut) },
		"large-lost":   func() { n.BeginLargePing(); n.EndLargePing(time.Now(), TimedOut) },
		"large-passed": func() { n.BeginLargePing(); n.EndLargePing(time.Now(), Answered) },
		"outage": func() { // a success may now open the circuit
			for range defaults.Calls - 1 - min(n.circuit.breaker.Metrics().Executions(), defaults.Calls-1) {
				n.circuit.breaker.RecordFailure()
			}
		},
	}
	for word := range strings.FieldsSeq(history) {
		if pause, err := time.ParseDuration(word); err == nil {
			time.Sleep(pause)
		} else if events[word] == nil {
			t.Fatalf("unknown event %q", word)
		} else {
			events[word]()
		}
	}
	return n
}

// A cell has the initial of the rank (Q for Silent), then c if the standing is current, and r if it is ready.
func TestRank(t *testing.T) {
	needs := []Need{
		{MayGuess: true},                  // a read
		{},                                // its retry
		{MayGuess: true, Class: Majority}, // a quorum read
		{MayGuess: true, Class: Binds},    // a w=local write
		{MayGuess: true, Class: Binds | Majority}, // a w=majority write
		{Class: Binds | Majority, Own: "n1"},      // the same in the node's own client
		{Class: Majority, Leader: "n1"},           // a cp write at the leader
	}
	linktest.Bubble(t, func(t *testing.T) {
		for history, want := range map[string]string{
			"":                           "G   G   G   G   G   Gr  Gcr",
			"near":                       "Gr  G   Gr  G   G   Gr  Gcr",
			"report":                     "Gcr Gcr Gcr Gcr Gcr Gcr Gcr",
			"answer":                     "Gcr Gcr Gr  Gcr G   Gr  Gcr",
			"answer 4s":                  "Gr  G   Gr  Gr  G   Gr  Gcr",
			"report 5s":                  "Gr  G   Gr  G   G   Gr  Gcr",
			"slow-answer 2s":             "Gr  G   Gr  G   G   Gr  Gcr",
			"report 2s ping 50ms":        "Gr  G   Gr  Gr  G   Gr  Gcr",
			"report 2s ping 90ms":        "Gr  G   Gr  G   G   Gr  Gcr",
			"no-majority":                "Gcr Gcr Uc  Gcr Uc  Gcr Gcr",
			"not-serving":                "Uc  Uc  Uc  Uc  Uc  Gcr Gcr",
			"not-serving 1s answer":      "G   G   G   G   G   Gr  Gcr",
			"report answer timeout":      "Gcr Gcr Gcr Gcr Gcr Gcr Gcr",
			"answer 900ms timeout":       "Q   Q   Q   Q   Q   Qr  Qr",
			"timeout 1h":                 "Q   Q   Q   Q   Q   Qr  Qr",
			"timeout report":             "Gcr Gcr Gcr Gcr Gcr Gcr Gcr",
			"report large-lost":          "Gcr Gcr Gcr Scr Scr Scr Gcr",
			"report ping lost":           "Qc  Qc  Qc  Qc  Qc  Qcr Qcr",
			"ping lost 1s":               "Q   Q   Q   Q   Q   Qr  Qr",
			"ping answer lost":           "Gcr Gcr Gr  Gcr G   Gr  Gcr",
			"report cancel 100ms cancel": "Gcr Gcr Gcr Gcr Gcr Gcr Gcr",
			"report cancel 300ms cancel": "Q   Q   Q   Q   Q   Qr  Qr",
		} {
			var got []string
			for _, need := range needs {
				n := replay(t, need.Class, history)
				s := rank(&n.record, &need, time.Now())
				if ready := n.Ready(&need, time.Now()); ready != s.Ready {
					t.Errorf("after %q: Ready is %v for %+v, unlike the standing", history, ready, need)
				}
				got = append(got, "GSUQ"[s.Rank:s.Rank+1]+map[bool]string{true: "c"}[s.Current]+map[bool]string{true: "r"}[s.Ready])
			}
			if !slices.Equal(got, strings.Fields(want)) {
				t.Errorf("after %q: got %v, want %s", history, got, want)
			}
		}
	})
}

func TestTimeoutsAtANodeThatAnswersOthersOpenNoCircuit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		if n := replay(t, 0, "answer"+strings.Repeat(" timeout", 100)); !n.circuit.closed() {
			t.Error("the circuit has opened")
		}
	})
}

// Every history of up to four events is tried. Assess runs after each, so that it may remember a healthy node.
func TestAssessRemembersOnlyWhatNoEventHasChanged(t *testing.T) {
	events := strings.Fields("served answer timeout cancel report no-majority not-serving ping-lost large-lost large-passed outage 6s")
	linktest.Bubble(t, func(t *testing.T) {
		var try func(history string, more int)
		try = func(history string, more int) {
			n := replay(t, Binds|Large, history)
			for _, need := range []Need{{}, {Class: Binds | Large}, {Class: Majority}} {
				if n.healthy.Load() && (n.rankFor(&need, time.Now()) != Good || !n.circuit.settled(time.Now())) {
					t.Fatalf("after %q the node counts as healthy for %+v", history, need)
				}
			}
			for i := 0; more > 0 && i < len(events); i++ {
				try(history+" assess "+events[i], more-1)
			}
		}
		try("", 4)
		for _, history := range []string{"assess", "assess served", "timeout 6s served assess served"} {
			if !replay(t, 0, history).healthy.Load() {
				t.Errorf("after %q the node is ranked again", history)
			}
		}
	})
}
