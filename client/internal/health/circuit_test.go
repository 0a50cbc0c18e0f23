package health

import (
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"
)

// Otherwise the calls of one group that does not serve would keep the node's other groups unreachable.
func TestEveryResponseClosesAHalfOpenCircuit(t *testing.T) {
	for v := None; v <= Excused; v++ {
		n := New("n1", false, Breaker{Rate: 0.5, Calls: 1, Window: time.Hour, Open: time.Hour, Probes: 1}, func(_, _ circuitbreaker.State) {})
		n.circuit.breaker.HalfOpen()
		permit, _ := n.Admit()
		permit.Done(v)
		silent := v == None || v == CallerLeft || v == TimedOutEarly || v == TimedOut
		if closed := n.circuit.breaker.IsClosed(); closed == silent {
			t.Errorf("verdict %d: closed is %t", v, closed)
		}
	}
}
