package health

import (
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

var defaults = Breaker{Rate: 0.5, Calls: 10, Window: 10 * time.Second, Open: 5 * time.Second, Probes: 3, SlowStart: 10 * time.Second}

// broken is a node whose circuit has just opened.
func broken(t *testing.T) *Node {
	t.Helper()
	p := New("n1", false, defaults, func(_, _ circuitbreaker.State) {})
	for range 10 {
		leave, _ := p.Admit()
		leave.Done(TimedOut)
	}
	if p.circuit.state != circuitbreaker.OpenState {
		t.Fatalf("it is %v", p.circuit.state)
	}
	return p
}

func TestOpenCircuitIsTriedOnlyFromTimeToTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := broken(t)
		tried := 0
		for range 10_000 { // 10 s
			time.Sleep(time.Millisecond)
			if leave, ok := p.Admit(); ok {
				leave.Done(TimedOut)
				tried++
			}
		}
		if tried < 60 || tried > 80 { // two in 250 ms, as two of three that fail decide
			t.Errorf("it was tried %d times in 10 s", tried)
		}
	})
}

// What was asked before the circuit opened was asked of another time.
func TestLateAnswersCloseNoCircuit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := New("n1", false, defaults, func(_, _ circuitbreaker.State) {})
		var late []Permit
		for range 5 {
			leave, _ := p.Admit()
			late = append(late, leave)
		}
		for range 10 {
			leave, _ := p.Admit()
			leave.Done(TimedOut)
		}
		time.Sleep(soleRetry)
		leave, ok := p.Admit()
		for _, l := range late {
			l.Done(Answered)
		}
		if !ok || p.circuit.state != circuitbreaker.HalfOpenState {
			t.Fatalf("it is %v", p.circuit.state)
		}
		leave.Done(Answered)
		leave, ok = p.Admit()
		leave.Done(Answered)
		if !ok || p.circuit.state != circuitbreaker.ClosedState {
			t.Errorf("after two probes it is %v", p.circuit.state)
		}
	})
}

func TestProbesThatWereGivenUpAreNotLost(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := broken(t)
		for range 5 {
			time.Sleep(soleRetry)
			one, first := p.Admit()
			two, second := p.Admit()
			one.Done(None)
			two.Done(None)
			if !first || !second || p.circuit.state != circuitbreaker.OpenState {
				t.Fatalf("%v, %v: it is %v", first, second, p.circuit.state)
			}
		}
	})
}
