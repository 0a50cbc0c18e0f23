package migration

import (
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

const (
	roundBytes  = 2 << 20   // of the pages of all groups in one round
	maxBacklogs = 5         // a group exports up to roundBytes<<maxBacklogs of changed keys in a round
	importBytes = 512 << 10 // an import ends with the key that reaches this
	maxKeyBytes = 3 << 20   // a larger key, which must have siblings, takes several imports
	valueCost   = 32        // bytes that a key or a value counts beyond its own
)

// copier copies a keyspace in rounds. Each round also copies the keys that have changed since the one before.
type copier struct {
	*Service
	from, to shard.Keyspace
	progress *progress
	sources  []source // by shard
	targets  []target
	bounds   []string // the first keys of all pages
}

// source is the state of the copy of an old group. All rounds read the same replica.
type source struct {
	node     string
	history  string
	position *uint64 // nil before the first round
	page     *string // the first key that was not copied yet; nil if there is none
	// backlogs counts the rounds in a row that have left changes. Each doubles the limit of the next, because a round
	// that cannot hold all hot keys would never catch up.
	backlogs int
}

// target is the state of a new group.
type target struct {
	node    string // that has accepted the last import
	imports uint64
	entry   store.Entry        // includes all imports
	queue   [][]*logpb.KeyCopy // the next imports; the very first is empty
}

func newCopier(s *Service, from, to shard.Keyspace, p *progress) *copier {
	c := &copier{Service: s, from: from, to: to, progress: p}
	for n := range from.Groups {
		c.sources = append(c.sources, source{node: c.nearest(from, n), page: new(string)})
	}
	for n := range to.Groups {
		c.targets = append(c.targets, target{node: c.nearest(to, n), queue: [][]*logpb.KeyCopy{nil}})
	}
	return c
}

func (c *copier) nearest(k shard.Keyspace, n uint32) string {
	members := k.Members(n)
	return members[max(slices.Index(members, c.cfg.Node), 0)]
}

// copyAll copies each key at least once.
func (c *copier) copyAll(ctx context.Context) error {
	err := c.eachTarget(ctx, c.flush) // waits until the new groups serve, before the first position ages
	for err == nil && slices.ContainsFunc(c.sources, func(s source) bool { return s.page != nil }) {
		_, _, err = c.round(ctx, keyRange{})
	}
	return err
}

// catchUp copies all changes that the replicas in use have applied before the call.
func (c *copier) catchUp(ctx context.Context) error {
	_, err := c.catchUpAndDigest(ctx, keyRange{})
	return err
}

// catchUpAndDigest is catchUp, and returns the digest that a range must have in the copy afterwards.
func (c *copier) catchUpAndDigest(ctx context.Context, keys keyRange) (digest, error) {
	for {
		if d, behind, err := c.round(ctx, keys); err != nil || !behind {
			return d, err
		}
	}
}

// keyRange selects the keys of a digest. The zero value selects none.
type keyRange struct {
	from *string
	to   string
}

// digest summarizes a set of keys, however they are divided into groups.
type digest struct{ sum, keys uint64 }

func digestOf(responses []*kvpb.ExportKeysResponse) (d digest) {
	for _, r := range responses {
		d.sum, d.keys = d.sum+r.Digest, d.keys+r.DigestKeys
	}
	return d
}

// verify compares all keys of the copy with the source, about roundBytes at a time.
func (c *copier) verify(ctx context.Context) error {
	slices.Sort(c.bounds)
	from := ""
	for bounds := range slices.Chunk(append(c.bounds, ""), len(c.sources)) {
		keys := keyRange{&from, bounds[len(bounds)-1]}
		want, err := c.catchUpAndDigest(ctx, keys)
		if err != nil {
			return err
		}
		responses, err := c.export(ctx, c.to, keys, func(n uint32, r *kvpb.ExportKeysRequest) string {
			r.Entry = c.targets[n].entry
			return c.targets[n].node
		})
		if err != nil {
			return err
		}
		if got := digestOf(responses); got != want {
			return &store.Error{
				Code: store.Corrupt, Try: "kvctl doctor",
				Msg: fmt.Sprintf("the copy differs from the keyspace in a range of %d keys, where it has %d", want.keys, got.keys),
			}
		}
		c.progress.update(func(r *kvpb.MigrateResponse) { r.VerifiedKeys += want.keys })
		from = keys.to
	}
	return nil
}

// export reads from each group of a keyspace. prepare completes the request, and returns the node to ask.
func (c *copier) export(ctx context.Context, k shard.Keyspace, keys keyRange, prepare func(uint32, *kvpb.ExportKeysRequest) string) ([]*kvpb.ExportKeysResponse, error) {
	ctx, cancel := withPatience(ctx, stepWait)
	defer cancel()
	responses := make([]*kvpb.ExportKeysResponse, k.Groups)
	return responses, eachGroup(ctx, k, func(ctx context.Context, n uint32) (err error) {
		r := &kvpb.ExportKeysRequest{KeyspaceId: k.ID, Shard: n, Convert: c.from.Mode != c.to.Mode, DigestFrom: keys.from, DigestTo: keys.to}
		responses[n], _, err = call(ctx, c.Service, []string{prepare(n, r)}, "", kvpb.MigrationClient.ExportKeys, r)
		return err
	})
}

// round copies the next page and the latest changes of each old group. behind reports whether changes are left.
// After an error the next round continues with the imports that are left.
func (c *copier) round(ctx context.Context, keys keyRange) (_ digest, behind bool, err error) {
	if err := c.checkMembers(); err != nil {
		return digest{}, false, err
	}
	responses, err := c.export(ctx, c.from, keys, func(n uint32, r *kvpb.ExportKeysRequest) string {
		s := c.sources[n]
		r.Position, r.Page, r.PageBytes = s.position, s.page, roundBytes/c.from.Groups
		r.Clears = true // nodes of 0.9.0 need this field
		r.ChangedBytes = roundBytes << min(s.backlogs, maxBacklogs)
		return s.node
	})
	if err == nil {
		err = c.eachTarget(ctx, func(ctx context.Context, n uint32) error { return c.clear(ctx, n, responses) })
	}
	if err != nil {
		return digest{}, false, err
	}
	copies := make([][]*logpb.KeyCopy, c.to.Groups)
	for n, r := range responses {
		if err := c.advance(&c.sources[n], r); err != nil {
			return digest{}, false, err
		}
		for _, k := range slices.Concat(r.Changed, r.Page) {
			to := c.to.Shard(k.Key)
			copies[to] = append(copies[to], k)
		}
		behind = behind || r.Behind
	}
	for n := range c.targets {
		c.targets[n].queue = append(c.targets[n].queue, batchesOf(copies[n])...)
	}
	return digestOf(responses), behind, c.eachTarget(ctx, c.flush)
}

// clear queues deletes for the keys of a new group that prefix deletes have removed from their old groups.
func (c *copier) clear(ctx context.Context, n uint32, sources []*kvpb.ExportKeysResponse) error {
	t := &c.targets[n]
	for _, s := range sources {
		for prefix, end := range s.Cleared {
			for page := &prefix; page != nil && *page < string(end); {
				if err := c.flush(ctx, n); err != nil {
					return err
				}
				request := &kvpb.ExportKeysRequest{KeyspaceId: c.to.ID, Shard: n, Entry: t.entry, Page: page, PageBytes: roundBytes / c.to.Groups}
				r, _, err := call(ctx, c.Service, []string{t.node}, "", kvpb.MigrationClient.ExportKeys, request)
				if err != nil {
					return err
				}
				var deletes []*logpb.KeyCopy
				for _, k := range r.Page {
					if k.Key < string(sources[c.from.Shard(k.Key)].Cleared[prefix]) {
						deletes = append(deletes, &logpb.KeyCopy{Key: k.Key})
					}
				}
				t.queue, page = batchesOf(deletes), r.NextPage
			}
		}
	}
	return nil
}

// checkMembers returns an error if a group has had other members since the copy began.
func (c *copier) checkMembers() error {
	t := c.cfg.Catalog.Topology()
	for _, k := range []shard.Keyspace{c.from, c.to} {
		now, exists := t.KeyspaceByID(k.ID)
		if !exists {
			return errAborted
		}
		if !slices.EqualFunc(k.Moves, now.Moves, func(a, b shard.Move) bool { return a.Changes == b.Changes && b.Settled() }) {
			return errMoved
		}
	}
	return nil
}

// advance moves a source past a response.
func (c *copier) advance(s *source, r *kvpb.ExportKeysResponse) error {
	if s.position != nil && s.history != r.History {
		return keycopy.ErrGap
	}
	s.history, s.position, s.page = r.History, new(r.Position), r.NextPage
	if s.backlogs++; !r.Behind {
		s.backlogs = 0
	}
	if s.page != nil {
		c.bounds = append(c.bounds, *s.page)
	}
	c.progress.update(func(p *kvpb.MigrateResponse) {
		for _, k := range r.Page {
			p.CopiedKeys, p.CopiedBytes = p.CopiedKeys+1, p.CopiedBytes+uint64(sizeOf(k))
		}
	})
	return nil
}

// eachTarget calls do for all new groups. They share links and disks, so the progress of one counts for all.
func (c *copier) eachTarget(ctx context.Context, do func(context.Context, uint32) error) error {
	return within(ctx, stepWait, func(ctx context.Context) error { return eachGroup(ctx, c.to, do) })
}

// flush imports the queue of a new group. A batch keeps its number until it is confirmed.
func (c *copier) flush(ctx context.Context, n uint32) error {
	t, nodes := &c.targets[n], c.to.Members(n)
	if c.to.Mode == store.AP {
		nodes = []string{t.node}
	}
	for len(t.queue) > 0 {
		r := &kvpb.ImportKeysRequest{KeyspaceId: c.to.ID, Shard: n, Import: &logpb.Import{Number: t.imports + 1, Keys: t.queue[0]}}
		response, node, err := call(ctx, c.Service, nodes, t.node, kvpb.MigrationClient.ImportKeys, r)
		if err != nil {
			return err
		}
		t.node, t.imports, t.entry, t.queue = node, t.imports+1, response.Entry, slices.Delete(t.queue, 0, 1)
	}
	return nil
}

// batchesOf divides keys into imports. The values of a large key continue in the next one.
func batchesOf(keys []*logpb.KeyCopy) (batches [][]*logpb.KeyCopy) {
	size := importBytes
	add := func(k *logpb.KeyCopy) {
		if size >= importBytes || k.Continued {
			batches, size = append(batches, nil), 0
		}
		last := len(batches) - 1
		batches[last], size = append(batches[last], k), size+costOf(k)
	}
	for _, k := range keys {
		if costOf(k) <= maxKeyBytes {
			add(k)
			continue
		}
		for i := range k.Values {
			add(&logpb.KeyCopy{Key: k.Key, Values: k.Values[i : i+1], Continued: i > 0})
		}
	}
	return batches
}

func sizeOf(k *logpb.KeyCopy) int {
	size := len(k.Key)
	for _, v := range k.Values {
		size += len(v.Field) + len(v.Value)
	}
	return size
}

// costOf estimates the bytes of a key in a message.
func costOf(k *logpb.KeyCopy) int { return sizeOf(k) + valueCost*(1+len(k.Values)) }
