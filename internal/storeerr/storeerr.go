// Package storeerr helps to add details to a store.Error.
package storeerr

import "github.com/dialkv/dialkv/store"

// SlowDisk is the reason of a replica that rejects a write because its syncs take longer than the request allows. The
// client then asks another replica.
const SlowDisk store.Reason = "SlowDisk"

// The reasons with which a node exits because the cluster has continued without it.
const (
	NodeRemoved store.Reason = "NodeRemoved"
	Superseded  store.Reason = "Superseded" // one of its groups was recovered from another node
)

// SupersededMsg is the message of Superseded. The harness looks for it in the log of a process.
const SupersededMsg = "the group was recovered from another node, and this replica has the history from before"

// Copy returns a copy of store.AsError(err) that the caller may change. The original must not be changed,
// because the callers in a batch and the waiters for a result share one error. err must not be nil.
func Copy(err error) *store.Error {
	e := *store.AsError(err)
	return &e
}
