package browse

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

const (
	// MaxReaders is how many groups a request reads at a time.
	MaxReaders = 16
	// itemBytes is the memory of an item besides its key and values.
	itemBytes = 256
)

// Page is the beginning of a range that may be in several groups.
type Page struct {
	Items []store.Item
	// Next is the store.Query.Key at which the rest begins, or in reverse order its To. It is empty if there is no rest.
	Next string
	// Role is that of one of the replicas that were read.
	Role string
}

// FirstPage returns up to q.Limit items from the beginning of a range. The page ends early with the item that exceeds
// scan.MaxBytes. FirstPage charges it to memory, and returns the error of that.
//
// Unlike a scan, it does not hold a page of each group, and leaves no view open at the replicas, which keep only a few.
func FirstPage(ctx context.Context, c *client.Client, k *client.Keyspace, q store.Query, memory *budget.Meter, opts ...client.Option) (Page, error) {
	topology, err := c.Topology(ctx)
	if err != nil {
		return Page{}, err
	}
	ks, _ := topology.Keyspace(k.Name()) // if the keyspace is gone, the read says so
	shards := ks.Shards(q.Prefix)
	groupBytes := int64(scan.MaxBytes)
	if q.KeysOnly {
		groupBytes = min(groupBytes, int64(q.Limit)*store.MaxKey)
	}
	width, release := memory.Account.Parallel(min(len(shards), MaxReaders), 1, groupBytes)
	readers, reading := errgroup.WithContext(protocol.WithKeyspaceID(ctx, ks.Name, ks.ID))
	readers.SetLimit(max(width, 1))
	m := &merger{query: q}
	for _, s := range shards {
		readers.Go(func() error {
			page, err := groupPage(reading, k, m.remainingQuery(), append(slices.Clip(opts), client.InGroup(s)))
			if err != nil {
				return err
			}
			return memory.GrowForItems(m.add(page))
		})
	}
	err = readers.Wait()
	release()
	if errors.Is(err, store.KeyspaceMigrated) {
		return FirstPage(ctx, c, k, q, memory, opts...)
	}
	if err != nil {
		return Page{}, err
	}
	return m.page, nil
}

// groupPage returns the first page of one group. If the page has one item more than q.Limit, it may lack Next.
func groupPage(ctx context.Context, k *client.Keyspace, q store.Query, opts []client.Option) (Page, error) {
	if q.Limit < store.MaxPage { // that item shows where the rest begins, so the replica needs no view
		q.Limit++
		q.LastPage = true
	}
	page, err := k.Read(ctx, q, opts...)
	if err != nil || page.Next == "" {
		return Page{Items: page.Items, Role: page.Proof.Role}, err
	}
	at, err := token.ParsePage(page.Next)
	if err != nil {
		return Page{}, err
	}
	release, _ := scan.HoldQuery(q, page.Next, store.HoldRelease)
	_, _ = k.Read(context.WithoutCancel(ctx), release, opts...) // otherwise the view expires
	return Page{Items: page.Items, Next: at.Key, Role: page.Proof.Role}, nil
}

// merger merges the first pages of groups, and drops the items that do not fit into one page. It is safe for concurrent use.
type merger struct {
	query store.Query

	mu   sync.Mutex
	page Page
}

// remainingQuery returns the query for the items that can still get into the page.
func (m *merger) remainingQuery() store.Query {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.query
	switch {
	case m.page.Next == "":
	case q.Reverse:
		q.Key = m.page.Next
	default:
		q.To = m.page.Next
	}
	return q
}

// compare compares keys in the order of the query.
func (m *merger) compare(a, b string) int {
	if m.query.Reverse {
		return strings.Compare(b, a)
	}
	return strings.Compare(a, b)
}

// add adds the page of a group, and returns the memory of the merged page.
func (m *merger) add(group Page) (memory int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &m.page
	if p.Next == "" || (group.Next != "" && m.compare(group.Next, p.Next) < 0) {
		p.Next = group.Next
	}
	p.Role = group.Role
	p.Items = slices.DeleteFunc(append(p.Items, group.Items...), func(item store.Item) bool {
		return p.Next != "" && (item.Key < p.Next) == m.query.Reverse
	})
	slices.SortFunc(p.Items, func(a, b store.Item) int { return m.compare(a.Key, b.Key) })
	n, size := 0, 0
	for n < min(len(p.Items), m.query.Limit) && size <= scan.MaxBytes {
		size += len(p.Items[n].Key)
		for _, value := range p.Items[n].Values {
			size += len(value)
		}
		n++
	}
	if n < len(p.Items) {
		p.Next = p.Items[n].Key
		if m.query.Reverse {
			p.Next = p.Items[n-1].Key
		}
		p.Items = slices.Delete(p.Items, n, len(p.Items))
	}
	return int64(size + n*itemBytes)
}
