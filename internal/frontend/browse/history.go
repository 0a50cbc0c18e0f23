package browse

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// GapText describes a Change with Gap to people.
const GapText = "changes are missing here"

// confirmTimeout limits the wait for all replicas of an ap group.
const confirmTimeout = time.Second

// Change is a change of a key, or a place where changes are missing.
type Change struct {
	Revision uint64 // ap: the number of the write in the log of the replica
	Event    store.Event
	// Gap means that the group does not know what happened to the key between the change before this one
	// and Revision. There is no Event then. On cp the cause is the delete of a prefix with many keys.
	// On ap the replica has received a snapshot.
	Gap bool
}

// History holds the changes of a key that its group still has.
type History struct {
	Mode    store.Mode
	Changes []Change // newest first
	Omitted int      // older changes that the group has, beyond the limit
	// From is the first revision that the history covers, or on ap the number of the first write. It is
	// zero if the history begins with the keyspace.
	From uint64
	// Unconfirmed means that a replica of an ap group did not respond in time, and may hold other changes.
	Unconfirmed bool

	migrated bool // the groups were filled with copies of the keys, without their changes
	volatile bool // the durability of the keyspace allows a restart to lose writes without a trace
	hasGap   bool // in Changes, or among those that were omitted
}

// Complete reports whether Changes is known to have all changes since the keyspace was created.
func (h *History) Complete() bool {
	return h.From == 0 && h.Omitted == 0 && !h.hasGap && !h.migrated && !h.volatile && !h.Unconfirmed
}

// Reach returns a sentence that describes the beginning of the history, and each reason why it is not complete.
func (h *History) Reach() string {
	if h.Complete() {
		return "The history is complete since the keyspace was created."
	}
	parts := []string{"The history goes back to the creation of the keyspace"}
	switch {
	case h.From > 0 && h.Mode == store.AP:
		parts[0] = fmt.Sprintf("The history goes back to write %d of the group; earlier changes are not kept", h.From)
	case h.From > 0:
		parts[0] = fmt.Sprintf("The history goes back to revision %d; earlier changes are not kept", h.From)
	case h.migrated:
		parts[0] = "The history goes back to the last change of the keyspace's groups or mode; earlier changes are not kept"
	case h.volatile || h.Unconfirmed:
		parts[0] = "The history may be incomplete"
	}
	if h.volatile {
		parts = append(parts, "without durability fsync, a restart can lose changes")
	}
	if h.Unconfirmed {
		parts = append(parts, "a replica that could not be reached may have other changes")
	}
	if h.hasGap {
		parts = append(parts, "it has a gap")
	}
	if h.Omitted > 0 {
		parts = append(parts, "the list omits "+format.Count(h.Omitted, "older change"))
	}
	return strings.Join(parts, "; ") + "."
}

// HistoryOf returns the newest changes of a key, at most limit, or all if that is zero. It includes every
// change that a read at the keyspace's default level shows when it is called. The options must suit both a
// read and a watch.
//
// It watches the key from the first revision, and again after each gap.
func HistoryOf(ctx context.Context, c *client.Client, keyspace, key string, limit int, opts ...client.Option) (History, error) {
	if err := contract.CheckKey(key); err != nil {
		return History{}, err
	}
	k := c.Keyspace(keyspace)
	end, err := k.Read(ctx, store.Query{Key: key}, opts...)
	if err != nil {
		return History{}, err
	}
	r := &replay{k: k, key: key, limit: limit, opts: opts, end: end}
	t, err := c.Topology(ctx)
	if err != nil {
		return History{}, err
	}
	settings, known := t.KeyspaceByID(r.end.Proof.Group.Keyspace)
	if !known {
		return History{}, &store.Error{Code: store.Unavailable, Keyspace: keyspace, Msg: "the keyspace has just been created, replaced or deleted", Try: "again"}
	}
	r.Mode, r.migrated = settings.Mode, settings.OriginID != 0
	if r.Mode == store.AP {
		r.volatile = settings.Durability != store.Fsync
		r.confirm(ctx)
	}
	for after := new(token.Gap); ; {
		err := r.watch(protocol.WithKeyspaceID(ctx, keyspace, settings.ID), after)
		if err == nil {
			slices.Reverse(r.Changes)
			return r.History, nil
		}
		gap, ok := errors.AsType[*token.Gap](err)
		if !ok || gap.Revision <= after.Revision {
			return History{}, err
		}
		r.addGap(gap.Revision)
		after = gap
	}
}

// replay collects a history, oldest change first.
type replay struct {
	History
	k     *client.Keyspace
	key   string
	limit int
	opts  []client.Option
	end   store.Page // of the read that the history must include
}

// confirm moves the end past the writes of all replicas of an ap group, or else sets Unconfirmed.
func (r *replay) confirm(ctx context.Context) {
	opts := append(slices.Clip(r.opts), client.Bounded(time.Nanosecond), client.WithTimeout(confirmTimeout))
	if page, err := r.k.Read(ctx, store.Query{Key: r.key}, opts...); err == nil {
		r.end = page
	} else {
		r.Unconfirmed = true
	}
}

// watch collects the changes after a gap, up to the end.
func (r *replay) watch(ctx context.Context, after *token.Gap) error {
	q, opts := store.WatchQuery{Key: r.key}, append(slices.Clip(r.opts), client.Progress())
	if after.Entry == nil {
		q.From = after.Revision + 1
	} else {
		since, err := r.tokenOf(ctx, after.Entry)
		if err != nil {
			return err
		}
		opts = append(opts, client.Since(since))
	}
	w, err := r.k.Watch(ctx, q, opts...)
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		change, err := w.Next(ctx)
		if err != nil {
			return err
		}
		for _, e := range change.Events {
			r.add(Change{Revision: change.Revision, Event: e})
		}
		if done, err := r.reachedEnd(change); done || err != nil {
			return err
		}
	}
}

// tokenOf returns the token of a session that has read an entry of the key's group, and nothing else.
func (r *replay) tokenOf(ctx context.Context, entry store.Entry) (string, error) {
	reader := new(client.Session) // learns the name of the cluster
	page, err := r.k.Read(ctx, store.Query{Key: r.key}, append(slices.Clip(r.opts), client.In(reader))...)
	if err != nil {
		return "", err
	}
	read, err := token.Parse(reader.Token())
	if err != nil {
		return "", err
	}
	t := token.Token{Cluster: read.Cluster, Epoch: read.Epoch}
	err = t.Read(page.Proof.Group, entry)
	return t.String(), err
}

// reachedEnd reports whether the watch has passed all that the read has shown.
func (r *replay) reachedEnd(change client.Change) (bool, error) {
	if r.Mode == store.CP {
		return change.Revision >= r.end.Revision, nil
	}
	// Replicas have writes in different orders, so their number is enough only if the watch is idle.
	if len(change.Events) == 0 {
		writes, err := token.Sum(r.end.Entry)
		return change.Revision >= writes, err
	}
	passed, err := token.Parse(change.Resume)
	return token.Covers(passed.For(change.Group, store.Monotonic), r.end.Entry), err
}

// add appends a change, and drops the oldest one if there are too many.
func (r *replay) add(c Change) {
	if r.Changes = append(r.Changes, c); r.limit > 0 && len(r.Changes) > r.limit {
		if !r.Changes[0].Gap {
			r.Omitted++
		}
		r.Changes[0] = Change{} // releases its values
		r.Changes = r.Changes[1:]
	}
}

// addGap records that changes up to a revision are missing.
func (r *replay) addGap(revision uint64) {
	switch last := len(r.Changes) - 1; {
	case last < 0:
		r.From = revision + 1
	case r.Changes[last].Gap:
		r.Changes[last].Revision = revision
	default:
		r.hasGap = true
		r.add(Change{Revision: revision, Gap: true})
	}
}
