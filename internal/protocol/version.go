package protocol

import (
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// This file reads the cluster version from the messages of all releases. Release 0.3.0 sends a Format
// in place of the numbers, and the releases before it send nothing.

// NewestUnsent is the newest version of the releases that leave the version out of the topology.
const NewestUnsent clusterversion.Version = 2

// ToFormat returns a step as release 0.3.0 reads it.
func ToFormat(s clusterversion.Step) kvpb.Format { return min(kvpb.Format(s), kvpb.Format_FORMAT_NEW) }

// stepMessage is a status, or the answer to a joining node.
type stepMessage interface {
	GetUpgradeStep() uint32
	GetFormat() kvpb.Format
}

// StepOf returns the step of an upgrade in a message.
func StepOf(m stepMessage) clusterversion.Step {
	return clusterversion.Step(max(m.GetUpgradeStep(), uint32(max(m.GetFormat(), kvpb.Format_FORMAT_OLD))))
}

// NewestOf returns the newest version that the release of a node knows.
func NewestOf(s *kvpb.StatusResponse) clusterversion.Version {
	return newest(s.GetNewestVersion(), s.GetFormat())
}

// NewestOfJoiner returns the newest version that the release of a joining node knows.
func NewestOfJoiner(r *kvpb.JoinRequest) clusterversion.Version {
	return newest(r.GetNewestVersion(), r.GetNewestFormat())
}

func newest(sent uint32, f kvpb.Format) clusterversion.Version {
	switch {
	case sent != 0:
		return clusterversion.Version(sent)
	case f != kvpb.Format_FORMAT_UNSPECIFIED:
		return NewestUnsent
	}
	return clusterversion.First
}
