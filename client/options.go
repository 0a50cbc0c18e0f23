package client

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/store"
)

// Option changes one call. A call with an option that does not apply to it is Invalid. So is a write with two
// different conditions (Create, IfRevision, IfUnchanged) or two different fences. [Keyspace.With] sets defaults.
type Option func(*options)

type options struct {
	session  *Session
	timeout  time.Duration
	level    store.Level // reads
	hasLevel bool        // the default level of the handle does not apply
	bound    time.Duration
	prefer   []Step            // gets; nil: no list
	shard    *uint32           // of calls on a range
	progress bool              // watches
	since    *string           // watches of ap keyspaces
	anywhere bool              // restores
	onKeys   func(keys uint64) // Count and DeletePrefix, which remove it: see newKeyCounter
	onResume func(ScanResumed) // Scan and BeginScan, which remove it: see takeResume
	write    writeOptions
}

type writeOptions struct {
	w       store.W // ap
	context []byte  // ap
	blind   bool    // ap
	If      store.Condition
	ttl     *time.Duration // nil: the key stays
	keepTTL bool
	lease   *Lease
	leased  bool // WithLease was given, perhaps with nil
	fence   *Fence
	read    uint64   // the ID of the keyspace in which IfUnchanged has read the key, or 0
	place   string   // a key of the group, for a command that has none
	fullIDs []fullID // of the leases in the command
	clash   bool     // a condition or a fence has replaced a different one
}

// In makes the call part of a session. The default is the session of the context (see
// Client.Within), or else the client's own.
func In(s *Session) Option { return func(o *options) { o.session = s } }

// WithTimeout limits the duration of a call. For a Scan or a Count it limits each page, for a Watch the time
// until it is established, and for a Lock or a Campaign the whole wait.
func WithTimeout(d time.Duration) Option { return func(o *options) { o.timeout = d } }

// At sets the consistency level of a read. The default is Strong on cp and Causal on ap.
func At(level store.Level) Option {
	return func(o *options) { o.setLevel(level, 0) }
}

func (o *options) setLevel(level store.Level, bound time.Duration) {
	o.level, o.bound = level, bound
	o.hasLevel = true
}

// Bounded makes a read show every write that was acknowledged more than d before it began. It
// replaces At.
func Bounded(d time.Duration) Option {
	return func(o *options) { o.setLevel(store.Bounded, d) }
}

// WithW sets how many replicas must hold a write before it is acknowledged. ap only.
func WithW(w store.W) Option { return func(o *options) { o.write.w = w } }

// WithContext makes a write supersede exactly the values that a read of the key has shown. ap only.
func WithContext(context []byte) Option { return func(o *options) { o.write.context = context } }

// Blind makes a write to a siblings keyspace supersede nothing.
func Blind() Option { return func(o *options) { o.write.blind = true } }

// Create makes a write fail with Conflict if the key exists. cp only.
func Create() Option {
	return func(o *options) { o.write.require(store.IfAbsent, 0) }
}

// IfRevision makes a write fail with Conflict unless the key was last written at this revision. cp
// only.
//
// The revision 0 means that the key must be absent. So does the Item.Revision of a recent Get of this
// client that did not find the key, so a loop of Get and IfRevision also creates a key.
func IfRevision(revision uint64) Option {
	if revision == 0 {
		return Create()
	}
	return func(o *options) { o.write.require(store.IfRevision, revision) }
}

// IfUnchanged makes a write fail with Conflict unless its key is as a Get has returned it, or still absent.
// Unlike IfRevision it also fails if the keyspace was deleted and created again, where revisions begin anew; with
// Config.At only once the client knows of that. cp only.
func IfUnchanged(item Item) Option {
	condition := Create()
	if item.Found {
		condition = IfRevision(item.Revision)
	}
	return func(o *options) {
		condition(o)
		read := item.Proof.Group.Keyspace
		o.write.clash = o.write.clash || (o.write.read != 0 && o.write.read != read)
		o.write.read = read
	}
}

// require sets the condition of the write.
func (o *writeOptions) require(kind store.ConditionKind, revision uint64) {
	o.clash = o.clash || (o.If.Kind != store.Always && (o.If.Kind != kind || o.If.Revision != revision))
	o.If = store.Condition{Kind: kind, Revision: revision}
}

// WithTTL deletes the key of a Put, or on cp of an Increment, after d, and never earlier, unless it is
// put again or gets another TTL before. On cp the group creates a lease for it, which is Result.Lease.
// On ap the value is deleted, by the clock of the node that took the write; in a set or a map, only that member or field.
func WithTTL(d time.Duration) Option { return func(o *options) { o.write.ttl = &d } }

// KeepTTL makes a Put or an Increment leave the TTL or lease of an existing key as it is. WithTTL then
// applies only if the write creates the key, as a rate limiter needs it. cp only.
//
//	hits, _, err := limits.Increment(ctx, user, 1, client.WithTTL(time.Minute), client.KeepTTL())
func KeepTTL() Option { return func(o *options) { o.write.keepTTL = true } }

// WithLease attaches the key of a Put to a lease, so that it is deleted when the lease expires. Both must be in the
// same group of the same keyspace, and l must not be nil, or the put is Invalid. cp only.
func WithLease(l *Lease) Option { return func(o *options) { o.write.lease, o.write.leased = l, true } }

// Fenced makes a write of a key or a Txn fail with Conflict if the lock or
// the leadership of the fence was lost. So a holder that was paused cannot overwrite what its
// successor has written. All keys must be in the keyspace and the group of the fence, or the write
// is Invalid. Before it returns Conflict, the write looks for the fence in the other cp keyspaces, for up to a
// second. A fenced Txn cannot write in its Else. cp only.
//
// A failed condition is Conflict, too, and neither has a Reason. The error of a stale fence has the Op "fenced write".
func Fenced(f Fence) Option {
	return func(o *options) {
		o.write.clash = o.write.clash || (o.write.fence != nil && *o.write.fence != f)
		o.write.fence = &f
	}
}

// InGroup restricts a Scan, a Count, Leases, a Watch, or a Read of one page to one group, given by
// its shard. For a Write without a key it selects the group of the lease. A migration moves keys between
// shards, so a loop over them must start again if Proof.Group.Keyspace changes.
func InGroup(shard uint32) Option { return func(o *options) { o.shard = &shard } }

// Progress makes a Watch also return progress notices, which are changes without events: all
// changes up to their revision were returned. The first one of each group has the revision after
// which the watch begins.
func Progress() Option { return func(o *options) { o.progress = true } }

// OnProgress makes a Count or a DeletePrefix call report with the number of keys that it has counted or
// deleted so far, whenever that has grown. The calls do not overlap, and delay the work.
func OnProgress(report func(keys uint64)) Option { return func(o *options) { o.onKeys = report } }

// Since makes a Watch of an ap keyspace continue after a Change.Resume, or after everything that a
// session has read, given as its Token. To follow a range, scan it in a new session and watch since
// its token: no change is missing or returned twice. A group that the session has not read is
// watched from its first write. A token from before the keyspace was deleted and created again is Compacted.
func Since(token string) Option { return func(o *options) { o.since = &token } }

// FromAnywhere allows a Restore from a snapshot of another cluster or keyspace.
func FromAnywhere() Option { return func(o *options) { o.anywhere = true } }

// inGroupOf selects the group of a key for a command without one.
func inGroupOf(key string) Option { return func(o *options) { o.write.place = key } }

// apply applies the options, and checks what no call allows.
func (o *options) apply(opts []Option) error {
	for _, opt := range opts {
		opt(o)
	}
	switch {
	case o.session == nil:
		return invalidWith(hint.GoCall, "the session is nil", "client.NewSession")
	case o.timeout < 0:
		return invalid("the timeout is negative: "+o.timeout.String(), "")
	case o.onKeys != nil:
		return invalid("OnProgress is for Count and DeletePrefix", "Progress, for a Watch")
	case o.onResume != nil:
		return invalid("ResumeScan is for Scan and BeginScan", "")
	}
	return nil
}

// readOptions evaluates the options of all reads but Get, which also takes Prefer.
func (k *Keyspace) readOptions(ctx context.Context, opts []Option) (o options, err error) {
	err = k.setGetOptions(ctx, &o, opts)
	if err == nil && o.prefer != nil {
		err = invalidWith(hint.GoCall, "a list of steps is for a Get", "client.At")
	}
	return o, err
}

func (k *Keyspace) setGetOptions(ctx context.Context, o *options, opts []Option) error {
	err := k.setOptions(ctx, o, opts)
	switch {
	case err != nil:
	case o.write.set():
		err = invalid("a read cannot have a w, a context, a condition, a TTL, a lease or a fencing token", "")
	case o.forWatch() || o.anywhere:
		err = invalid("a read takes no option of a watch or a restore", "")
	}
	return err
}

func (k *Keyspace) writeOptions(ctx context.Context, opts []Option) (o options, err error) {
	err = k.setWriteOptions(ctx, &o, opts)
	return o, err
}

func (k *Keyspace) setWriteOptions(ctx context.Context, o *options, opts []Option) error {
	err := k.setOptions(ctx, o, opts)
	switch {
	case err != nil:
	case o.level != store.LevelDefault:
		err = invalid("a write has no level, it was given "+o.level.String(), "a read at that level in the same session")
	case o.prefer != nil || o.forWatch() || o.anywhere:
		err = invalid("a write takes no option of a read, a watch or a restore", "")
	case o.write.clash:
		err = invalid("the write has two conditions or two fencing tokens", "a Txn, which takes several comparisons")
	case o.write.leased:
		err = k.c.checkLease(o.write.lease)
	}
	return err
}

// checkLease returns an error for a lease that no key of this cluster can be attached to.
func (c *Client) checkLease(l *Lease) error {
	if l == nil || l.id == 0 {
		return invalid("the lease is nil or has no ID", "a lease that Keyspace.Grant has returned without an error")
	}
	if own, its := c.router.Incarnation(), l.k.c.router.Incarnation(); own.Cluster != "" && its.Cluster != "" && own != its {
		return invalid("the lease belongs to "+its.Versus(own), "a lease of the key's keyspace")
	}
	return nil
}

func (k *Keyspace) watchOptions(ctx context.Context, opts []Option) (o options, err error) {
	err = k.setOptions(ctx, &o, opts)
	if err == nil && (o.forRead() || o.write.set() || o.anywhere) {
		err = invalid("a watch has no level, and takes no option of a write or a restore", "")
	}
	return o, err
}

func (c *Client) snapshotOptions(opts []Option) (options, error) {
	own := c.session.Load()
	o := options{session: own}
	err := o.apply(opts)
	if err == nil && (o.session != own || o.shard != nil || o.forRead() || o.forWatch() || o.write.set()) {
		err = invalid("a snapshot has a timeout, and takes no option of a read, a watch or a write", "")
	}
	return o, err
}

func (o *options) forRead() bool { return o.level != store.LevelDefault || o.prefer != nil }

func (o *options) forWatch() bool { return o.progress || o.since != nil }

func (o *writeOptions) set() bool {
	return o.w != 0 || o.context != nil || o.blind || o.If.Kind != store.Always || o.ttl != nil || o.keepTTL || o.leased || o.fence != nil
}

// addTo adds the options to a command, except for the fence.
func (o *writeOptions) addTo(c *store.Command) error {
	if c.Op == store.OpenSession {
		return invalid("exactly-once sessions are managed by the client", "")
	}
	if o.If.Kind != store.Always {
		if c.If.Kind != store.Always {
			return invalid("the write has two conditions", "")
		}
		c.If = o.If
	}
	if o.w != store.WDefault {
		c.W = o.w
	}
	if o.context != nil {
		c.Context = o.context
	}
	c.Blind, c.KeepTTL = c.Blind || o.blind, c.KeepTTL || o.keepTTL
	return o.addLife(c)
}

func (o *writeOptions) addLife(c *store.Command) error {
	if o.ttl == nil && o.lease == nil {
		return nil
	}
	if (c.Op != store.Put && c.Op != store.Increment) || c.TTL != 0 || c.Lease != 0 {
		return invalid(fmt.Sprintf("a TTL or a lease was given for a %v, which does not support it", c.Op), "a put with one TTL or one lease, or an increment with one TTL")
	}
	if o.lease != nil {
		c.Lease = o.lease.id
	}
	if o.ttl != nil {
		c.TTL = *o.ttl
		return contract.CheckKeyTTL(c.TTL) // a TTL of zero would mean none
	}
	return nil
}

func invalid(msg, try string) *store.Error {
	return &store.Error{Code: store.Invalid, Msg: msg, Try: try}
}

// invalidWith is invalid with a hint that depends on the audience.
func invalidWith(h *hint.Hint, msg string, args ...string) error {
	return h.On(&store.Error{Code: store.Invalid, Msg: msg}, args...)
}
