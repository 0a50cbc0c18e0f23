package raftgroup

import (
	"reflect"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"
)

// setLease changes Raft's leader lease. It is the only access to the library's private state. Raft
// reads the value each time it checks the lease. The caller must exclude calls of ReloadConfig.
//
// The public API cannot do this: ReloadConfig does not change the lease, and refuses a heartbeat
// time-out below it. No constant lease will do:
//
//   - With a short one, each leader needs an answer from Raft's heartbeat goroutines several times a
//     second. That took five times the processor time for 48 idle groups on three nodes.
//   - With a long one, the heartbeat and election time-outs stay long, too. Elections, with their
//     pre-vote, and the time-out of a transfer would have to be implemented outside Raft.
//   - A restart of Raft with other time-outs ends the leadership for which the lease is needed.
//
// TestLeaseIsSetWhereRaftReadsIt and TestRaftKeepsALeaderForTheLeaseThatWasSet fail if a release of
// the library changes the field or its use. TestLeaseCannotBeReloaded fails if it makes this file
// unnecessary.
func setLease(ra *raft.Raft, lease time.Duration) {
	field := reflect.ValueOf(ra).Elem().FieldByName("conf")
	conf := (*atomic.Value)(unsafe.Pointer(field.UnsafeAddr()))
	now := conf.Load().(raft.Config)
	now.LeaderLeaseTimeout = lease
	conf.Store(now)
}
