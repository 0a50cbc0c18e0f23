package kvstate

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// Replicas of earlier releases simulate every transaction, and must reach the same state.
func TestOnlyStepsThatCannotBeRefusedSkipTheSimulation(t *testing.T) {
	const put, remove = logpb.Command_OP_PUT, logpb.Command_OP_DELETE
	tx := started(t).state.begin()
	tx.command(&logpb.Command{Op: put, Key: "k", Value: []byte("text"), TtlMs: 1000})
	for name, c := range map[string]struct {
		step               *logpb.Step
		simulated, refused bool
	}{
		"put":            {&logpb.Step{Op: put, Key: "k"}, false, false},
		"put, same TTL":  {&logpb.Step{Op: put, Key: "k", KeepTtl: true}, false, false},
		"delete":         {&logpb.Step{Op: remove, Key: "k"}, false, false},
		"largest put":    {&logpb.Step{Op: put, Key: "k", Value: make([]byte, store.MaxRequest-2)}, false, false},
		"too large":      {&logpb.Step{Op: put, Key: "k", Value: make([]byte, store.MaxRequest-1)}, true, true},
		"unknown lease":  {&logpb.Step{Op: put, Key: "k", Lease: 99}, true, true},
		"new TTL":        {&logpb.Step{Op: put, Key: "k", TtlMs: 1}, true, false},
		"not a number":   {&logpb.Step{Op: logpb.Command_OP_INCREMENT, Key: "k"}, true, true},
		"get":            {&logpb.Step{Op: logpb.Command_OP_GET, Key: "k"}, true, false},
		"removal of TTL": {&logpb.Step{Op: logpb.Command_OP_REMOVE_TTL, Key: "k"}, true, false},
	} {
		steps := []*logpb.Step{{Op: remove, Key: "a"}, c.step}
		_, refusal := tx.simulate(steps)
		simulated, refused := mayBeRefused(steps), refusal != nil
		if simulated != c.simulated || refused != c.refused {
			t.Errorf("%s: simulated %t and refused %t, want %t and %t", name, simulated, refused, c.simulated, c.refused)
		}
	}
}
