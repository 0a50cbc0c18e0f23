package ap

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/groupcommit"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/replication"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// Config configures a replica.
type Config struct {
	// Node is the name of this node, which is one of the members.
	Node  string
	Group store.GroupID
	// Placement is the newest placement that the caller knows. If the replica has already confirmed
	// a newer one, it uses that.
	Placement Placement
	// Generation is 0 until the group has lost all replicas and was started again. It is then a number that is
	// higher after each such recovery, and the same at all members.
	Generation uint64
	// Policy decides how concurrent values are shown and which writes are refused because of them.
	// Default lww.
	Policy store.Policy
	// W is the number of members that must hold a write, for writes that do not set it. Default
	// local.
	W store.W
	// Durability is how durable a write must be before it is acknowledged or shown. Default fsync.
	Durability store.Durability
	// LogBytes limits the entries of the log. Entries that every member holds are dropped long
	// before, and those of the last commit may exceed the limit. A member that lacks dropped entries
	// receives a snapshot. Default 64 MiB.
	LogBytes uint64
	// LogBudget also limits the log, together with those of other replicas. It is optional.
	LogBudget *LogBudget
	// Gate returns which writes the replica accepts now. It must not wait. If it is nil, the gate is open.
	Gate func() logpb.Gate
	// Engine holds the state, in a space for this group. The caller owns it, and closes it after
	// Run has returned.
	Engine *engine.Engine
	// Memory, if set, holds the state instead, with durability memory. A replica that is opened
	// again in the same process continues with the state in Memory. Engine then only records that
	// the replica has existed.
	Memory *engine.Engine
	// Recent limits the cache of recently written keys. It is optional.
	Recent *recent.Budget
	// Rounds makes the replicas of a node commit and send small batches together. It is optional.
	Rounds *groupcommit.Rounds
	// Peers connects to the other members. It may be nil if there are never any.
	Peers Peers
	// Clock is the wall clock for stamps, for the peers' comparison of clocks, and for TTLs.
	// Default time.Now.
	Clock  func() time.Time
	Events Events
	// Tap takes reports about messages and values. It is optional.
	Tap tap.Port

	// Transfers, if set, returns the progress of the connection that carries the streams which Peers opens to a member.
	// Without it, each frame must arrive within three seconds.
	Transfers func(peer string) *liveconn.Transfers
	// Alive, if set, reports whether a member is known to run, for example from gossip. It must not wait.
	Alive func(peer string) bool
	// Pace, if set, is called before so many received bytes are applied. It may wait to limit their rate.
	Pace func(ctx context.Context, bytes int)
	// WindowBudget lets the flow-control windows of incoming streams grow, and limits them together with those of
	// other replicas. Without it they keep their initial size.
	WindowBudget *WindowBudget
}

// WindowBudget limits the bytes that peers may send before the replicas have received them. Each stream has 1 MiB, and
// grows to at most 8 MiB on a long link. Its last frame may exceed that. All streams together grow by at most Bytes.
type WindowBudget = replication.WindowBudget

// LogBudget limits the logs of several replicas to Bytes in total. Each may use an equal share, and also the space
// that the others leave.
type LogBudget = state.LogBudget

// Placement is the set of nodes that hold a group. Epoch is its number, and a larger one is newer. Members are
// all nodes that may have a replica. Of these, the Joining catch up, and neither serve nor count yet. The Leaving
// accept no more writes, but count until they are removed.
//
// From one placement to the next, at most one member starts or stops counting in majorities, unless
// members are removed as lost. So any two majorities of consecutive placements have a common member.
type Placement = tracker.Placement

// Peers connects to the other members of the group. It must ensure that the node which answers is
// the named member.
type Peers interface {
	// Call sends a message to ServeCall at node to, and returns the answer.
	Call(ctx context.Context, to string, payload []byte) ([]byte, error)
	// Stream opens a stream to ServeStream at node to. The stream lives until ctx ends. Then a
	// blocked Send or Recv must return.
	Stream(ctx context.Context, to string) (Stream, error)
}

// Stream carries frames in order, or fails. One goroutine sends and another receives.
type Stream interface {
	// Send may block while the other side does not receive. It must not keep frame after it
	// returns.
	Send(frame []byte) error
	// Recv returns the next frame, which then belongs to the caller.
	Recv() (frame []byte, err error)
}

// Events are callbacks for internal events. Each function is optional and must return at once.
type Events struct {
	// Ready is called when the replica starts to serve.
	Ready func()
	// Committed is called after every committed batch, with the number of its writes, the number of
	// those that this replica accepted, and the duration.
	Committed func(writes, local int, took time.Duration)
	// Connected is called when a peer has answered the hello of this replica's stream.
	Connected func(peer string)
	// Disconnected is called when this replica's stream to a peer has ended.
	Disconnected func(peer string, err error)
	// Sent is called after a snapshot was sent to a peer, with the number of its rows.
	Sent func(peer string, rows int, took time.Duration)
	// Installed is called after the snapshot of a peer was merged, with the number of its rows and
	// of the rows that changed this replica's state.
	Installed func(peer string, rows, changed int, took time.Duration)
	// Emptied is called when a replica in memory starts without its earlier state, with the least
	// number of writes that it held.
	Emptied func(held uint64)
	// Refilled is called when such a replica starts to serve again, with the number of its earlier
	// writes that are still missing.
	Refilled func(lost uint64)
	// Refused is called when a peer has sent a frame that violates the protocol. None of it was
	// applied, and the stream is closed.
	Refused func(peer string, err error)
}

func (c Config) withDefaults() Config {
	c.Policy, c.W, c.Durability = cmp.Or(c.Policy, store.LWW), cmp.Or(c.W, store.WLocal), cmp.Or(c.Durability, store.Fsync)
	c.LogBytes = cmp.Or(c.LogBytes, 64<<20)
	setIfNil(&c.Clock, time.Now)
	c.Events = c.Events.withDefaults()
	c.Placement = tracker.Sorted(c.Placement)
	return c
}

func (e Events) withDefaults() Events {
	setIfNil(&e.Ready, func() {})
	setIfNil(&e.Committed, func(int, int, time.Duration) {})
	setIfNil(&e.Connected, func(string) {})
	setIfNil(&e.Disconnected, func(string, error) {})
	setIfNil(&e.Sent, func(string, int, time.Duration) {})
	setIfNil(&e.Installed, func(string, int, int, time.Duration) {})
	setIfNil(&e.Emptied, func(uint64) {})
	setIfNil(&e.Refilled, func(uint64) {})
	setIfNil(&e.Refused, func(string, error) {})
	return e
}

// setIfNil gives a function its default.
func setIfNil[F any](f *F, def F) {
	if reflect.ValueOf(*f).IsNil() {
		*f = def
	}
}

func (c Config) validate() error {
	invalid := func(format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Group: c.Group, Node: c.Node, Msg: "ap config: " + fmt.Sprintf(format, args...)}
	}
	members := c.Placement.Members
	switch {
	case !slices.Contains(members, c.Node):
		return invalid("node %q is not one of the members %q", c.Node, members)
	case len(slices.Compact(slices.Clone(members))) != len(members):
		return invalid("the members %q name a node twice", members)
	case c.Engine == nil:
		return invalid("there is no engine")
	case c.Peers == nil && len(members) > 1:
		return invalid("there is no way to the other members")
	case c.Policy < store.LWW || c.Policy > store.Map:
		return invalid("%s is not a conflict policy", c.Policy)
	case c.W > store.WAll:
		return invalid("%s says nothing", c.W)
	case c.Durability > store.Memory:
		return invalid("%s is not known", c.Durability)
	case c.Durability == store.Memory && c.Memory == nil:
		return invalid("there is no engine in memory")
	}
	return nil
}
