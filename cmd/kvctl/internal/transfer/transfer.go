// Package transfer moves rows between a keyspace and a file: it is the work of kvctl export and
// kvctl import. It uses only the API of package client.
package transfer

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// groupsAtOnce limits the groups that are prepared at the same time.
	groupsAtOnce = 32
	// catchUpTimeout limits the wait for all replicas of an ap group.
	catchUpTimeout = 5 * time.Second
	// The wait before a call is repeated doubles from firstPause to longestPause.
	firstPause   = 50 * time.Millisecond
	longestPause = time.Second
)

// Options are the settings of an export or an import.
type Options struct {
	// Timeout is how long a call may take, and how long a failed one is repeated.
	Timeout time.Duration
	// AllowStale goes on although a replica of an ap keyspace does not answer.
	AllowStale bool
	// Prefix limits an export to the keys that begin with it.
	Prefix string
	// Warn is called with a sentence about something that the user should know.
	Warn func(text string)
}

// Keyspace is a keyspace that is exported or imported into.
type Keyspace struct {
	Options

	client *client.Client
	handle *client.Keyspace
	info   shard.Keyspace
}

// Open looks up a keyspace.
func Open(ctx context.Context, c *client.Client, name string, o Options) (*Keyspace, error) {
	k := &Keyspace{Options: o, client: c, handle: c.Keyspace(name)}
	if _, err := k.handle.Mode(ctx); err != nil {
		return nil, err
	}
	topology, err := c.Topology(ctx)
	if err != nil {
		return nil, err
	}
	var found bool
	if k.info, found = topology.Keyspace(name); !found {
		return nil, &store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "keyspace " + name + " was deleted"}
	}
	return k, nil
}

// Kind returns the kind of rows that a table has for this keyspace.
func (k *Keyspace) Kind() rowfile.Kind {
	switch k.info.Policy {
	case store.Set:
		return rowfile.Members
	case store.Map:
		return rowfile.Fields
	}
	return rowfile.Single
}

// eachGroup calls do for the shard of every group, some at a time, and returns the first error.
func (k *Keyspace) eachGroup(ctx context.Context, do func(ctx context.Context, shard uint32) error) error {
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(groupsAtOnce)
	for n := range k.info.Groups {
		all.Go(func() error { return do(ctx, n) })
	}
	return all.Wait()
}

// catchUp makes a session cover all writes that any replica of an ap group has accepted. q and opts
// select the group. It returns TooStale if a replica does not answer.
func (k *Keyspace) catchUp(ctx context.Context, s *client.Session, q store.Query, opts ...client.Option) error {
	opts = append(opts, client.In(s), client.Bounded(time.Millisecond), client.WithTimeout(min(k.Timeout, catchUpTimeout)))
	_, err := k.handle.Read(ctx, q, opts...)
	return err
}

// withStaleHint replaces the hint of an error that says that a replica does not answer.
func withStaleHint(err error, try string) error {
	if !errors.Is(err, store.TooStale) {
		return err
	}
	e := storeerr.Copy(err)
	e.Try = try
	return e
}

// backoff paces the repetitions of a failed call. The zero value has seen no failure.
type backoff struct {
	since time.Time // when the first failed attempt began
	pause time.Duration
}

// wait pauses after the failure of an attempt that began at the given time, and reports whether to
// try again. It returns false if ctx ends, or if the attempts would take longer than limit.
func (b *backoff) wait(ctx context.Context, began time.Time, limit time.Duration) bool {
	if b.pause == 0 {
		b.since = began
	}
	b.pause = min(max(2*b.pause, firstPause), longestPause)
	return time.Since(b.since)+b.pause < limit && sleep.For(ctx, b.pause) == nil
}
