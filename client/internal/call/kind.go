package call

import (
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Kind says how the calls of an operation are routed, repeated and awaited.
type Kind struct {
	routing routing
	needs   needs
	repeats repeats
	waits   waits
}

// The kinds of calls.
var (
	// LocalRead is an eventual read. Any replica serves it from its local state.
	LocalRead = Kind{toNearest, anyNode, anywhere, whileBusy}
	// SessionRead may wait at its replica for writes that another one has already.
	SessionRead = Kind{toNearest, anyNode, anywhere, briefly}
	// QuorumRead asks a majority of an ap group.
	QuorumRead = Kind{toNearest, aMajority, anywhere, briefly}
	// LeaderRead is a strong read, which takes the leader one round trip less than other members.
	LeaderRead = Kind{leaderFirst, aMajority, anywhere, whileAble}

	// CPWrite has a request number, which its whole group recognizes.
	CPWrite = Kind{toLeader, aMajority, inGroup, whileReachable}
	// WriteSession opens or closes the session of those numbers.
	WriteSession = Kind{toLeader, aMajority, anywhere, whileAble}
	// ReadingTxn is a transaction whose steps are all gets.
	ReadingTxn = Kind{toLeader, aMajority, anywhere, whileReachable}
	// LocalWrite is an ap write with w=local.
	LocalWrite = Kind{toNearest, anyNode, atSameNode, untilDeadline}
	// AckedWrite is an ap write that waits for other replicas.
	AckedWrite = Kind{toNearest, aMajority, atSameNode, untilDeadline}

	// CatalogChange creates, alters or deletes a keyspace.
	CatalogChange = Kind{toLeader, aMajority, nowhere, untilDeadline}
	// Inquiry opens a watch, or asks a node a question.
	Inquiry = Kind{toNearest, anyNode, anywhere, whileBusy}
	// Transfer moves the data of a group.
	Transfer = Kind{toNearest, anyNode, nowhere, untilDeadline}

	// EntryRead and the following go to the node of Config.At, whose own client makes a call of another kind.
	EntryRead       = Kind{toEntry, anyNode, anywhere, untilDeadline}
	EntryWrite      = Kind{toEntry, anyNode, atSameNode, untilDeadline}
	EntryAckedWrite = Kind{toEntry, aMajority, atSameNode, untilDeadline}
)

// routing says which node gets the first attempt.
type routing uint8

const (
	toNearest   routing = iota // the nearest of the members with the best rank
	leaderFirst                // the leader, although other members serve it too
	toLeader                   // the leader; others redirect it
	toEntry                    // the node of Config.At, which gets all attempts
)

// needs says which nodes can serve a call.
type needs uint8

const (
	anyNode   needs = iota
	aMajority       // those that reach a majority of the group
)

// repeats says where a call may be repeated after an attempt that may have been applied.
type repeats uint8

const (
	anywhere   repeats = iota // it changes nothing
	inGroup                   // the group recognizes a repetition, at any of its nodes
	atSameNode                // only the node that took it recognizes a repetition
	nowhere
)

// waits says how long an attempt waits for its response. Each also waits while its data is in transit, and none beyond
// the deadline of its call.
type waits uint8

const (
	briefly        waits = iota // for the time of one attempt
	whileBusy                   // while the node responds to other calls, because another attempt would only add load
	whileReachable              // while it responds to calls or pings, because no other node would reach a majority sooner
	whileAble                   // the same, unless pings show that it has no majority or that another node leads
	untilDeadline               // because the call cannot move to another node
)

// OfRead returns the kind of a read at a level.
func OfRead(level store.Level, mode store.Mode) Kind {
	switch {
	case LedBest(level, mode):
		return LeaderRead
	case level == store.Quorum:
		return QuorumRead
	case level == store.Eventual:
		return LocalRead
	}
	return SessionRead
}

// LedBest reports whether the leader serves the level with one round trip less than other members.
func LedBest(l store.Level, m store.Mode) bool {
	return l == store.Strong || (l == store.Quorum && m == store.CP)
}

// OfWrite returns the kind of a write to a keyspace. w is that of the command.
func OfWrite(ks *shard.Keyspace, w store.W) Kind {
	switch {
	case ks.Mode == store.CP:
		return CPWrite
	case w > store.WLocal, w == store.WDefault && ks.W > store.WLocal:
		return AckedWrite
	}
	return LocalWrite
}

// AtLeader returns the kind for a call that tries the leader first. The leader has all writes, so no other
// replica would serve the call sooner.
func (k Kind) AtLeader() Kind {
	if k.routing == toNearest {
		k.routing = leaderFirst
	}
	if k.waits == briefly {
		k.waits = whileBusy
	}
	return k
}

func (k Kind) prefersLeader() bool { return k.routing == leaderFirst || k.routing == toLeader }

// bindsToNode reports whether a call cannot move to another node once it was sent.
func (k Kind) bindsToNode() bool { return k.repeats == atSameNode || k.repeats == nowhere }

// needsAcks reports whether the call is an ap write that waits for other replicas.
func (k Kind) needsAcks() bool { return k.repeats == atSameNode && k.needs == aMajority }

// forQuorum reports whether an attempt lasts as long as its node responds to pings.
func (w waits) forQuorum() bool { return w == whileReachable || w == whileAble }
