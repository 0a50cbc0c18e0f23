package protocol

import (
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// StepOf returns the step of an upgrade that a node has taken.
func StepOf(s *kvpb.StatusResponse) clusterversion.Step {
	return clusterversion.Step(s.GetUpgradeStep())
}
