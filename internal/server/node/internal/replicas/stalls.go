package replicas

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

const (
	// minStall is the shortest stall that a status reports.
	minStall = time.Second
	// A cp replica cannot commit if its entries or its disk have made no progress for so long. The limit of the
	// disk is below the one at which the node exits.
	maxCommitStall, maxDiskStall = 10 * time.Second, 5 * time.Second
	// activeTime is how long a status calls a replica active after its last progress.
	activeTime = 15 * time.Second
)

// stalls holds how long each kind of pending work of a replica has made no progress. See kvpb.Stalls.
type stalls struct {
	commit, disk time.Duration
	peers        map[string]time.Duration
}

// stallsOf returns the stalls of a replica, which may be nil.
func stallsOf(r Replica) stalls {
	switch r := r.(type) {
	case CP:
		s := r.Stalls()
		return stalls{commit: s.Commit, disk: s.Disk, peers: s.Followers}
	case AP:
		return stalls{peers: r.Stalled()}
	}
	return stalls{}
}

// problem returns why the replica cannot commit, or "". Stuck replication alone is no reason, because one broken node
// would make all its peers unready.
func (s stalls) problem() string {
	switch {
	case s.disk > maxDiskStall:
		return fmt.Sprintf("cannot commit: the disk has finished no write for more than %v", maxDiskStall)
	case s.commit > maxCommitStall:
		return fmt.Sprintf("cannot commit: its writes have made no progress for more than %v", maxCommitStall)
	}
	return ""
}

// message converts the stalls for the admin API. It returns nil if all are brief.
func (s stalls) message() *kvpb.Stalls {
	peers := make(map[string]int64)
	for peer, stalled := range s.peers {
		if stalled >= minStall {
			peers[peer] = int64(stalled)
		}
	}
	if len(peers) == 0 && max(s.commit, s.disk) < minStall {
		return nil
	}
	return &kvpb.Stalls{CommitNs: int64(s.commit), DiskNs: int64(s.disk), PeerNs: peers}
}
