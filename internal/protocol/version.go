package protocol

import (
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// NewestUnsent is the newest version of the releases that leave the version out of the topology.
const NewestUnsent clusterversion.Version = 2

// NewestOf returns the newest version that the release of a node knows.
func NewestOf(s *kvpb.StatusResponse) clusterversion.Version {
	return clusterversion.Version(s.GetNewestVersion())
}

// StepOf returns the step of an upgrade that a node has taken.
func StepOf(s *kvpb.StatusResponse) clusterversion.Step {
	return clusterversion.Step(s.GetUpgradeStep())
}
