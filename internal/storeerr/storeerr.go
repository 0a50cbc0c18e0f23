// Package storeerr helps to add details to a store.Error.
package storeerr

import "github.com/dialkv/dialkv/store"

// SlowDisk is the reason of a replica that rejects a write because its syncs take longer than the request allows. The
// client then asks another replica.
const SlowDisk store.Reason = "SlowDisk"

// Copy returns a copy of store.AsError(err) that the caller may change. The original must not be changed,
// because the callers in a batch and the waiters for a result share one error. err must not be nil.
func Copy(err error) *store.Error {
	e := *store.AsError(err)
	return &e
}
