package kvstate

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

func setGate(g logpb.Gate, revision uint64) []*logpb.Command {
	return []*logpb.Command{{Op: logpb.Command_OP_SET_GATE, Gate: g, ExpectRevision: revision}}
}

func TestGateRejectsEveryWrite(t *testing.T) {
	for _, gate := range []logpb.Gate{logpb.Gate_GATE_READ_ONLY, logpb.Gate_GATE_PAUSED} {
		m := started(t)
		// The last one is from a leader with an old catalog.
		applyEach(t, m, []*logpb.Command{{Op: logpb.Command_OP_GRANT, TtlMs: 60_000}}, setGate(gate, 7), setGate(logpb.Gate_GATE_OPEN, 6))
		passes := func(op, step logpb.Command_Op) bool {
			c := &logpb.Command{Op: op, Key: "k", Lease: 1, Txn: &logpb.Txn{Else: []*logpb.Step{{Op: step, Key: "k"}}}}
			return applyEach(t, m, []*logpb.Command{c})[0].Code == ""
		}
		leasesRun := gate == logpb.Gate_GATE_READ_ONLY
		for op := range effects {
			if got := passes(op, logpb.Command_OP_PUT); got != (leasesRun && op == logpb.Command_OP_KEEP_ALIVE) {
				t.Errorf("%v passes %v: %v", op, gate, got)
			}
		}
		if !passes(logpb.Command_OP_TRANSACT, logpb.Command_OP_GET) || passes(logpb.Command_OP_EXPIRE, 0) != leasesRun {
			t.Errorf("%v is wrong about a transaction of gets, or about an expiry", gate)
		}
	}
}

func TestLateImportChangesNothing(t *testing.T) {
	m := started(t)
	batch := func(number uint64, value string) []*logpb.Command {
		keys := []*logpb.KeyCopy{{Key: "k", Values: []*logpb.Sibling{{Value: []byte(value)}}}}
		return []*logpb.Command{{Op: logpb.Command_OP_IMPORT, Import: &logpb.Import{Number: number, Keys: keys}}}
	}
	answers := applyEach(t, m, batch(1, "old"), batch(2, "new"), batch(1, "old"), batch(4, "after a gap"))
	items, err := latest(t, m).Items(store.Query{Key: "k"})
	if err != nil || string(items[0].Values[0]) != "new" || answers[2].Code != "" || answers[3].Code == "" {
		t.Errorf("the key has %q after %v: %v", items[0].Values, answers, err)
	}
}
