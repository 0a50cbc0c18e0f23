package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

const (
	defaultMirrorBytes = 64 << 20
	mirrorKeyOverhead  = 256                        // bytes that a key costs beside its name and values
	mirrorSilence      = 3 * transport.WatchSilence // without a progress notice, until a group is scanned again
	// apMirrorSilence replaces mirrorSilence on ap, where other replicas keep accepting writes. It leaves the
	// watch time for one attempt to move to them.
	apMirrorSilence = transport.WatchSilence + time.Second

	// maxRescans is how many mirrors of a client repeat a scan at a time. It is half of the views that a replica keeps.
	maxRescans = 64
	// rescanAttempts is how often a mirror repeats a scan if it has no deadline.
	rescanAttempts = 10
)

// MirrorConfig configures a Mirror. The zero value copies a whole keyspace of up to 64 MiB.
type MirrorConfig struct {
	Prefix string
	// MaxBytes limits the keys and values, with 256 bytes more for each key; 64 MiB if zero. While
	// groups are scanned again, the mirror may hold twice as much.
	MaxBytes int
}

// Mirror is a local copy of the keys with a prefix, which watches keep current. Its reads send
// nothing and cannot fail; Age tells how old they may be. They keep returning the old values after the mirror has
// stopped, which it does when the context of [Keyspace.Mirror] is done. It is safe for concurrent use.
type Mirror struct {
	k       *Keyspace
	cfg     MirrorConfig
	parent  context.Context // given to Keyspace.Mirror
	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup

	mu       sync.RWMutex            // guards the following fields and the groups
	ks       shard.Keyspace          // it and groups are replaced only while followAll does not run
	groups   map[uint32]*mirrorGroup // by shard
	bytes    int                     // of the items of all groups
	scanning int                     // bytes of the scans in progress
	changed  wake.Broadcast          // when items have changed
	moved    wake.Broadcast          // when the mark of a group has changed
}

// mirrorGroup is the copy of one group.
type mirrorGroup struct {
	items   map[string]Item // the slices of an item are never changed
	bytes   int
	scanned string // token of the session that scanned the items
	at      mark   // the state that the items show; its time is zero without a proof
	pending *mark  // a later state that the watch has not reached yet
	epoch   uint64 // cp: of the scan
}

// Mirror scans the keys with a prefix and returns a copy that follows their changes, until ctx is done or the mirror is
// closed. So a start-up context with a timeout freezes the mirror: its Get keeps returning the old values, and only
// [Mirror.Err] tells. Pass a context that lives as long as the program, or [context.WithoutCancel], and call Close.
//
// The first copy includes what the session of ctx has seen.
//
// Each group is followed on its own, so the writes of a transaction appear together, and writes of different groups in
// any order. If a watch cannot continue, for example after Compacted, the mirror scans its group again and shows the
// old items meanwhile. On ap the new items may be older, if the only replica with some writes is unreachable. After a
// migration of the keyspace it scans all new groups.
//
// If the keys exceed cfg.MaxBytes, Mirror returns TooLarge; if they do later, the mirror stops.
func (k *Keyspace) Mirror(ctx context.Context, cfg MirrorConfig) (*Mirror, error) {
	if cfg.MaxBytes < 0 {
		return nil, invalid("MaxBytes is negative", "0 for the default")
	}
	cfg.MaxBytes = cmp.Or(cfg.MaxBytes, defaultMirrorBytes)
	k.recorder.Skip(k.name, "a Mirror")
	m := &Mirror{k: k.forInternalUse(), cfg: cfg, parent: ctx}
	if err := m.loadAll(ctx, k.c.sessionIn(ctx)); err != nil {
		return nil, err
	}
	m.life, m.end = context.WithCancelCause(tracing.Apart(ctx))
	m.running.Go(func() { m.end(m.run()) })
	return m, nil
}

// loadAll scans the groups that the keyspace has now, and then replaces the whole copy.
func (m *Mirror) loadAll(ctx context.Context, session *Session) error {
	timed := m.k.c.timeout.limit(ctx, 0)
	defer timed.End()
	return m.k.routed(timed, func(ks *shard.Keyspace) error {
		if m.ks.ID != 0 && ks.Origin() != m.ks.Origin() {
			return m.replaced()
		}
		ctx, list := protocol.WithKeyspaceID(ctx, ks.Name, ks.ID), ks.Shards(m.cfg.Prefix)
		fresh := &Mirror{k: m.k, cfg: m.cfg, ks: *ks, groups: make(map[uint32]*mirrorGroup)}
		for _, n := range list {
			fresh.groups[n] = &mirrorGroup{}
		}
		err := parallel(len(list), func(i int) error {
			a := access{group: fresh.groupID(list[i]), keys: []needs.Span{needs.SpanOf(store.Query{Prefix: m.cfg.Prefix, Limit: 1})}}
			_, err := m.k.withSession(timed, session, &a, func(s *Session, wait time.Duration) error {
				return fresh.load(protocol.WithSessionWait(ctx, wait), list[i], s.branchFor(a.group))
			})
			return err
		})
		if err != nil {
			return err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.ks = *ks
		m.groups, m.bytes = fresh.groups, fresh.bytes
		m.changed.All()
		m.moved.All()
		return nil
	})
}

// run follows the keyspace across migrations. It returns the error that ends the mirror.
func (m *Mirror) run() error {
	err := m.followAll()
	for wait := time.Duration(0); isOldGroup(err) || scanMayHelp(err); wait = backoff(wait) {
		if err := m.k.c.pause(m.life, wait); err != nil {
			return err
		}
		if err = m.loadAll(m.life, &Session{isBranch: true}); err == nil {
			err = m.followAll()
		}
	}
	return err
}

// followAll keeps all groups current until one of them cannot continue.
func (m *Mirror) followAll() error {
	all, ctx := errgroup.WithContext(protocol.WithKeyspaceID(m.life, m.ks.Name, m.ks.ID))
	list := m.ks.Shards(m.cfg.Prefix)
	for _, n := range list {
		all.Go(func() error { return m.keepCurrent(ctx, n) })
	}
	all.Go(func() error { return m.proveAge(ctx, list) })
	return all.Wait()
}

func (m *Mirror) groupID(n uint32) store.GroupID { return store.GroupID{Keyspace: m.ks.ID, Shard: n} }

// Get returns the item of a key; Found is false if the key is absent or lacks the prefix. The caller
// owns the item. It has no Context, Remaining or Proof.
func (m *Mirror) Get(key string) Item {
	var item Item
	m.mu.RLock()
	if g := m.groups[m.ks.Shard(key)]; g != nil {
		item = g.items[key]
	}
	m.mu.RUnlock()
	item.Key = key
	return mirrored(item)
}

// Items returns all items in the order of their keys, as Get does.
func (m *Mirror) Items() []Item {
	var all []Item
	m.mu.RLock()
	for _, g := range m.groups {
		all = slices.AppendSeq(all, maps.Values(g.items))
	}
	m.mu.RUnlock()
	for i, item := range all {
		all[i] = mirrored(item)
	}
	slices.SortFunc(all, func(a, b Item) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// Err returns nil while the mirror follows changes, or tries to. Afterwards it returns why it stopped: TooLarge,
// NoSuchKeyspace, ClusterReplaced, Denied, WrongMode, or Canceled. Canceled also matches the error of the mirror's
// context, ErrClosed if the client was closed, or context.Canceled after Close. The last items remain readable.
func (m *Mirror) Err() error {
	err := context.Cause(m.life)
	if m.parent.Err() != nil && errors.Is(err, context.Cause(m.parent)) {
		return &store.Error{Code: store.Canceled, Op: "mirror", Cause: causeOf(m.parent)}
	}
	return err
}

// Close stops the mirror and waits for its goroutines to exit.
func (m *Mirror) Close() {
	m.end(&store.Error{Code: store.Canceled, Op: "mirror", Cause: context.Canceled})
	m.running.Wait()
}

// keepCurrent follows a group, and scans it again whenever that fails. It returns once a scan cannot help.
func (m *Mirror) keepCurrent(ctx context.Context, n uint32) error {
	err := m.follow(ctx, n)
	for wait := time.Duration(0); scanMayHelp(err); {
		wait = backoff(wait)
		if err := m.k.c.pause(ctx, wait); err != nil {
			return err
		}
		if err = m.load(ctx, n, &Session{isBranch: true}); err == nil {
			err = m.follow(ctx, n)
		}
	}
	return err
}

// scanMayHelp reports whether a scan in a new session may succeed after the error.
func scanMayHelp(err error) bool {
	e := store.AsError(err)
	return e.Retryable() || e.Code == store.Compacted || e.Code == store.TokenMismatch || e.Code == store.WritesLost
}

// load replaces the items of a group with those of a scan. A replica keeps the views of only so many scans between
// their pages, so mirrors that start together displace each other. They then take turns.
func (m *Mirror) load(ctx context.Context, n uint32, session *Session) error {
	err := m.scan(ctx, n, session)
	if !lostView(err) {
		return err
	}
	c := m.k.c
	if !deadline.Acquire(ctx, c.rescans) {
		return c.forCaller(ctx, contract.Expired(ctx, "the scans of other mirrors"))
	}
	defer func() { <-c.rescans }()
	_, hasDeadline := ctx.Deadline()
	for attempts, wait := 0, time.Duration(0); lostView(err) && (hasDeadline || attempts < rescanAttempts); attempts++ {
		if err := c.pause(ctx, wait); err != nil {
			return c.forCaller(ctx, err)
		}
		err = m.scan(ctx, n, session)
		wait = backoff(wait)
	}
	return err
}

// lostView reports whether a scan has failed only because its node no longer has the view.
func lostView(err error) bool {
	return errors.Is(err, store.Compacted) && !errors.Is(err, store.KeyspaceMigrated)
}

// scan is one attempt of load.
func (m *Mirror) scan(ctx context.Context, n uint32, session *Session) error {
	began := time.Now()
	s, err := m.k.BeginScan(ctx, store.Query{Prefix: m.cfg.Prefix}, InGroup(n), In(session))
	if err != nil {
		return err
	}
	defer s.Close()
	if s.scan.ks.ID != m.ks.ID {
		return m.replaced()
	}
	if session, err = session.forGroup(m.groupID(n)); err != nil {
		return err
	}
	fresh := mirrorGroup{items: make(map[string]Item), scanned: session.Token(), epoch: m.epochOf(s.scan.parts[0].page)}
	fresh.at = mark{revision: s.Revision(), token: fresh.scanned}
	if proof := s.scan.parts[0].page.Proof; proof.Fresh {
		fresh.at.time = began.Add(-proof.Staleness)
	}
	defer func() { m.countScanned(-fresh.bytes) }()
	for item, err := range s.Items(ctx) {
		if err != nil {
			return err
		}
		fresh.items[item.Key] = mirrored(item)
		fresh.bytes += mirroredSize(item)
		if m.countScanned(mirroredSize(item)) > m.cfg.MaxBytes {
			return m.tooLarge()
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.grow(fresh.bytes - m.groups[n].bytes); err != nil {
		return err
	}
	*m.groups[n] = fresh
	m.changed.All()
	m.moved.All()
	return nil
}

// countScanned adds to the bytes of the scans in progress and returns the sum.
func (m *Mirror) countScanned(delta int) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.scanning += delta
	return m.scanning
}

// grow adds to the size of the copy, or returns TooLarge. The caller holds mu.
func (m *Mirror) grow(delta int) error {
	if m.bytes+delta > m.cfg.MaxBytes {
		return m.tooLarge()
	}
	m.bytes += delta
	return nil
}

// follow applies the changes after the last scan of a group until that fails.
func (m *Mirror) follow(ctx context.Context, n uint32) error {
	m.mu.RLock()
	from, scanned := m.groups[n].at.revision+1, m.groups[n].scanned
	m.mu.RUnlock()
	session, err := m.k.c.ResumeSession(scanned)
	if err != nil {
		return err
	}
	q := store.WatchQuery{Prefix: m.cfg.Prefix, All: m.cfg.Prefix == ""}
	opts := []Option{InGroup(n), In(session), Progress()}
	silence := mirrorSilence
	if m.ks.Mode == store.AP {
		opts, silence = append(opts, Since(scanned)), apMirrorSilence
	} else {
		q.From = from
	}
	w, err := m.k.Watch(ctx, q, opts...)
	if err != nil {
		return err
	}
	defer w.Close()
	for err == nil {
		// A watch waits without end for a replica that has what it has seen.
		timed, cancel := deadline.WithSoft(ctx, silence)
		var change Change
		if change, err = w.Next(timed); err == nil {
			err = m.apply(n, change)
		}
		if err != nil && timed.Err() != nil && ctx.Err() == nil {
			err = store.Unavailable
		}
		cancel()
	}
	return err
}

// apply applies all events of a change, or none.
func (m *Mirror) apply(n uint32, change Change) error {
	if change.Group != m.groupID(n) {
		return m.replaced()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	g, delta := m.groups[n], 0
	after := make(map[string]Item, len(change.Events))
	for _, e := range change.Events {
		after[e.Key] = m.itemAfter(g.items[e.Key], e, change.Revision)
	}
	for key, item := range after {
		delta += mirroredSize(item) - mirroredSize(g.items[key])
	}
	if err := m.grow(delta); err != nil {
		return err
	}
	for key, item := range after {
		g.items[key] = item
		if !item.Found {
			delete(g.items, key)
		}
	}
	g.bytes, g.at.revision, g.at.token = g.bytes+delta, change.Revision, change.Resume
	if len(after) > 0 {
		m.changed.All()
	}
	m.advance(n)
	return nil
}

// itemAfter returns the item that an event leaves.
func (m *Mirror) itemAfter(old Item, e store.Event, revision uint64) Item {
	if e.Deleted {
		return Item{}
	}
	item := Item{Key: e.Key, Found: true, Values: e.Values, Fields: e.Fields}
	if m.ks.Mode == store.CP {
		item.Values, item.Revision, item.Created, item.Version, item.Lease = [][]byte{e.Value}, revision, old.Created, e.Version, e.Lease
		if e.Version == 1 || !old.Found {
			item.Created = revision
		}
	}
	return mirrored(item)
}

func (m *Mirror) tooLarge() error {
	return &store.Error{
		Code: store.TooLarge, Op: "mirror", Keyspace: m.k.name, Try: "a longer prefix, or a larger MirrorConfig.MaxBytes",
		Msg: fmt.Sprintf("the keys with the prefix %.60q need more than %d bytes", m.cfg.Prefix, m.cfg.MaxBytes),
	}
}

func (m *Mirror) replaced() error {
	return &store.Error{Code: store.NoSuchKeyspace, Op: "mirror", Keyspace: m.k.name, Msg: "the keyspace was deleted, and another has its name now"}
}

// mirrored returns a deep copy of the fields of an item that a watch keeps current.
func mirrored(item Item) Item {
	out := Item{
		Key: item.Key, Found: item.Found, Fields: slices.Clone(item.Fields),
		Revision: item.Revision, Created: item.Created, Version: item.Version, Lease: item.Lease,
	}
	for _, v := range item.Values {
		out.Values = append(out.Values, bytes.Clone(v))
	}
	if len(out.Values) == 1 {
		out.Value = out.Values[0]
	}
	return out
}

// mirroredSize returns the bytes that an item counts toward MirrorConfig.MaxBytes.
func mirroredSize(item Item) int {
	if !item.Found {
		return 0
	}
	return mirrorKeyOverhead + len(item.Key) + item.valueBytes()
}
