package httpapi

import (
	"fmt"
	"net/url"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
)

// maxLockWait limits how long a request waits for a lock.
const maxLockWait = time.Hour

// lockJSON asks for a lock.
type lockJSON struct {
	TTL  string `json:"ttl"`
	Wait string `json:"wait"` // "": fail if the lock is held
}

// heldJSON describes a lock that the caller holds.
type heldJSON struct {
	replies.Lease
	ValidMS  float64 `json:"valid_ms"` // from the arrival of the request, without a renewal
	Path     string  `json:"path"`     // of the lease
	Key      string  `json:"key"`      // of the fence
	Revision uint64  `json:"revision"` // of the fence
}

// lock takes a lock of the Go client, and leaves its lease to the caller. The node keeps no state, so any node
// can renew and release the lock.
func (c *call) lock() (any, error) {
	arrived := time.Now()
	var in lockJSON
	if err := c.input(&in); err != nil {
		return nil, err
	}
	ttl, err := parseTTL("ttl", in.TTL, contract.CheckTTL)
	if err != nil {
		return nil, err
	}
	lock, err := c.acquire(ttl, in.Wait)
	if err != nil {
		return nil, err
	}
	lease, fence := lock.Detach(), lock.Fence()
	return heldJSON{
		Lease: replies.LeaseOf(lease), ValidMS: format.Milliseconds(lease.Expires().Sub(arrived)), Key: fence.Key, Revision: fence.Revision,
		Path: fmt.Sprintf("/v1/keyspaces/%s/leases/%d?key=%s", c.keyspace.Name(), lease.ID(), url.QueryEscape(fence.Key)),
	}, nil
}

// acquire returns the lock, or Conflict if it is still held after the wait.
func (c *call) acquire(ttl time.Duration, waitText string) (*client.Lock, error) {
	if waitText == "" {
		return c.tryLock(ttl)
	}
	wait, err := time.ParseDuration(waitText)
	switch {
	case err != nil || wait < 0 || wait > maxLockWait:
		return nil, invalid(`"wait": "30s"`, "wait: %.40q is not a duration of up to %v", waitText, maxLockWait)
	case wait == 0:
		return c.tryLock(ttl)
	}
	if err := c.occupy(c.api.watches); err != nil { // waiting takes a connection for long, as a watch does
		return nil, err
	}
	end := time.Now().Add(wait)
	lock, err := c.keyspace.Lock(c.Context(), c.key, ttl, append(c.opts, client.WithTimeout(wait))...)
	if err != nil && !time.Now().Before(end) {
		return c.tryLock(ttl) // its error tells a lock that is held from a group that does not answer
	}
	return lock, err
}

func (c *call) tryLock(ttl time.Duration) (*client.Lock, error) {
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	return c.keyspace.TryLock(c.Context(), c.key, ttl, c.opts...)
}
