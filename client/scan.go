package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	keyrange "github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// scanPage is how many items with values a Scan requests at a time. A node returns fewer if they
// have too many bytes.
const scanPage = 256

// Scan yields the items of a range in the order of their keys: those with q.Prefix, from q.Key up
// to and not including q.To, or in the opposite order with q.Reverse. q.Limit limits the number of
// items; 0 is no limit. q.KeysOnly leaves out the values.
//
// Scan holds one page of each group in memory. All pages of a group show the same state, at one
// revision or, on ap, at one version vector, whatever is written meanwhile. Different groups are
// shown at different moments. The writes of one transaction are in one group, so they are seen
// together.
//
// Each page is a call with its own timeout. The level and the session apply to the first page of
// each group. An error is the last element: after Compacted, because the node no longer has the
// state, and after Unavailable, start again.
func (k *Keyspace) Scan(ctx context.Context, q store.Query, opts ...Option) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		s, err := k.BeginScan(ctx, q, opts...)
		if err != nil {
			yield(Item{}, err)
			return
		}
		s.Items(ctx)(yield)
	}
}

// Scanner is a scan whose state is fixed. It belongs to one goroutine, and need not be closed.
type Scanner struct {
	scan      scan
	limit     int // 0 is none
	yielded   int
	revisions map[uint32]uint64
}

// BeginScan is Scan for callers that need its revision, for example to watch the range from the next
// one. It reads the first page of each group.
func (k *Keyspace) BeginScan(ctx context.Context, q store.Query, opts ...Option) (*Scanner, error) {
	s := &Scanner{scan: scan{k: k, q: q}, limit: q.Limit}
	if err := s.scan.begin(ctx, opts); err != nil {
		return nil, err
	}
	if s.scan.ks.Mode == store.CP {
		s.revisions = make(map[uint32]uint64)
		for _, p := range s.scan.parts {
			s.revisions[p.shard] = p.page.Revision
		}
	}
	return s, nil
}

// Revision returns the revision that a scan of one cp group shows, also if the range is empty. It
// returns 0 for several groups, which have Revisions, and on ap, where a watch continues with Since.
func (s *Scanner) Revision() uint64 {
	if len(s.scan.parts) != 1 {
		return 0
	}
	return s.revisions[s.scan.parts[0].shard]
}

// Revisions returns the revision of each scanned cp group by its shard, as InGroup takes it.
func (s *Scanner) Revisions() map[uint32]uint64 { return maps.Clone(s.revisions) }

// Items yields the items that it has not yielded before, as Scan does.
func (s *Scanner) Items(ctx context.Context) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		for s.limit == 0 || s.yielded < s.limit {
			item, ok, err := s.scan.next(ctx)
			if err != nil {
				yield(Item{}, err)
				return
			}
			if s.yielded++; !ok || !yield(item, nil) {
				return
			}
		}
	}
}

// Count returns the number of keys in a range, which is given as for Scan. q.Limit is ignored.
// It takes OnProgress.
//
// Like Scan it reads pages, each with its own timeout, so the range may have any size. All pages of
// a group count the same state. Different groups are counted at different moments.
func (k *Keyspace) Count(ctx context.Context, q store.Query, opts ...Option) (uint64, error) {
	counter, opts := newKeyCounter(opts)
	q.Count, q.CountStep, q.Limit, q.KeysOnly = true, cmp.Or(q.CountStep, keyrange.CountStep), 0, false
	s := &scan{k: k, q: q}
	err := s.begin(ctx, opts)
	if keyrange.CountExpired(err) { // a node of an earlier release counts all at once, but lists keys in pages
		s.q.Count, s.q.CountStep, s.q.KeysOnly = false, 0, true
		err = s.begin(ctx, opts)
	}
	if err == nil {
		err = parallel(len(s.parts), func(i int) error { return s.count(ctx, s.parts[i], counter) })
	}
	if err != nil {
		return 0, err
	}
	return counter.keys, nil
}

// count adds the keys of the current page of a group, and of all later ones.
func (s *scan) count(ctx context.Context, p *part, counter *keyCounter) error {
	for {
		counter.add(p.page.Count + uint64(len(p.page.Items)))
		if p.page.Next == "" {
			return nil
		}
		if err := s.fetch(ctx, p); err != nil {
			return err
		}
	}
}

// keyCounter adds up the keys of a call over its groups, and reports the sum to the function of OnProgress.
type keyCounter struct {
	report func(keys uint64) // may be nil

	mu   sync.Mutex
	keys uint64
}

// newKeyCounter returns a counter for the OnProgress among the options, and the options without it.
func newKeyCounter(opts []Option) (*keyCounter, []Option) {
	var o options
	for _, opt := range opts {
		opt(&o)
	}
	return &keyCounter{report: o.onKeys}, append(slices.Clip(opts), OnProgress(nil))
}

func (c *keyCounter) add(keys uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys += keys; keys > 0 && c.report != nil {
		c.report(c.keys)
	}
}

// scan is a Scan in progress.
type scan struct {
	k     *Keyspace
	q     store.Query // of every page, except for its Page
	o     options
	ks    shard.Keyspace
	parts []*part
}

// part holds the rest of the current page of one group.
type part struct {
	shard uint32
	page  store.Page
}

// begin fetches the first page of every group.
func (s *scan) begin(ctx context.Context, opts []Option) (err error) {
	ctx, traced := s.k.begin(ctx, "scan")
	defer func() { tracing.End(traced, err) }()
	if s.o, err = s.k.c.readOptions(ctx, opts); err != nil {
		return err
	}
	if s.o.level != store.LevelDefault {
		s.q.Level, s.q.Bound = s.o.level, s.o.bound
	}
	if s.q.Page != "" || s.q.Limit < 0 || s.q.Leases {
		return invalid("a scan has no page, no leases, and no limit below 0", "Read, for one page; Leases")
	}
	if !s.q.Count {
		s.q.Limit = pageSize(s.q)
	}
	if err := cmp.Or(s.q.Check(), checkBounds(s.q.Key, s.q.To, s.q.Prefix)); err != nil {
		return err
	}
	ctx, cancel := s.k.c.bounded(ctx, s.o.timeout)
	defer cancel()
	return s.k.routed(ctx, func(ks shard.Keyspace) error {
		list, err := shards(ks, s.q.Prefix, s.o.shard)
		if err != nil {
			return err
		}
		s.ks, s.parts = ks, make([]*part, len(list))
		return parallel(len(list), func(i int) (err error) {
			s.parts[i] = &part{shard: list[i]}
			s.parts[i].page, err = s.k.readPage(ctx, ks, s.q, options{shard: &list[i], session: s.o.session})
			return err
		})
	})
}

// checkBounds returns an error if a bound of a range is not UTF-8, because protobuf cannot encode it.
func checkBounds(bounds ...string) error {
	for _, b := range bounds {
		if !utf8.ValidString(b) {
			return invalid(fmt.Sprintf("%.40q, which delimits a range of keys, is not UTF-8", b), "a key, or the beginning of one; all of them are UTF-8")
		}
	}
	return nil
}

// pageSize returns the number of items in a page. It must be the same for all pages of a scan.
func pageSize(q store.Query) int {
	most := scanPage
	if q.KeysOnly {
		most = store.MaxPage
	}
	if q.Limit > 0 {
		return min(most, q.Limit)
	}
	return most
}

// next returns the next item in key order, or false at the end.
func (s *scan) next(ctx context.Context) (Item, bool, error) {
	var first *part
	for _, p := range s.parts {
		if err := s.fill(ctx, p); err != nil {
			return Item{}, false, err
		}
		if len(p.page.Items) > 0 && (first == nil || (p.page.Items[0].Key < first.page.Items[0].Key) != s.q.Reverse) {
			first = p
		}
	}
	if first == nil {
		return Item{}, false, nil
	}
	item := itemOf(first.page, first.page.Items[0])
	first.page.Items = first.page.Items[1:]
	return item, true, nil
}

// fill fetches the next page of the group when the current one is empty.
func (s *scan) fill(ctx context.Context, p *part) error {
	for len(p.page.Items) == 0 && p.page.Next != "" {
		if err := s.fetch(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

// fetch replaces the current page of the group by the next one.
func (s *scan) fetch(ctx context.Context, p *part) error {
	q := s.q
	q.Page = p.page.Next
	ctx, traced := s.k.begin(ctx, "scan")
	ctx, cancel := s.k.c.bounded(ctx, s.o.timeout)
	page, err := s.k.readPage(ctx, s.ks, q, options{shard: &p.shard, session: s.o.session})
	cancel()
	tracing.End(traced, err)
	if err != nil {
		return s.k.explain(err)
	}
	page.Proof.Unordered = p.page.Proof.Unordered // it shows the view of the first page
	p.page = page
	return nil
}

// pageRoute returns the route of a page after the first: only the node that has the state.
func (c *Client) pageRoute(ctx context.Context, page string) (func([]string) []string, error) {
	p, err := token.ParsePage(page)
	if err != nil || p.Node == "" {
		return nil, err
	}
	if c.router.Addr(p.Node) == "" {
		if err := c.discovery.Fetch(ctx, ""); err != nil {
			return nil, err
		}
	}
	if c.router.Addr(p.Node) == "" {
		return nil, &store.Error{Code: store.Compacted, Node: p.Node, Msg: "the node that kept the view is not in the cluster", Try: "the scan from its beginning"}
	}
	return func([]string) []string { return []string{p.Node} }, nil
}

// ledBest reports whether the leader serves the level with one round trip less than other members.
func ledBest(l store.Level, m store.Mode) bool {
	return l == store.Strong || l == store.Quorum && m == store.CP
}
