package redis

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/glob"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

const (
	// scanPageBytes is the size of the pages in which a command reads a whole range.
	scanPageBytes = 64 << 10
	// keyScanBytes is the memory of the two pages of a group, without their values.
	keyScanBytes = 512 << 10
)

// firstPage returns up to q.Limit items from the beginning of a range.
func (op *operation) firstPage(q store.Query, opts ...client.Option) (browse.Page, error) {
	return browse.FirstPage(op.ctx, op.cluster, op.keyspace, q, op.memory, opts...)
}

// scanGroups calls use with the items of a range, one at a time, until that returns an error. The items of different
// groups have no order, so it needs the pages of only a few groups at a time.
func (op *operation) scanGroups(q store.Query, opts []client.Option, use func(client.Item) error) error {
	topology, err := op.cluster.Topology(op.ctx)
	if err != nil {
		return err
	}
	ks, _ := topology.Keyspace(op.keyspace.Name()) // if the keyspace is gone, the scan says so
	shards := ks.Shards(q.Prefix)
	groupBytes := int64(keyScanBytes)
	if !q.KeysOnly {
		groupBytes += 2 * store.MaxValue // a page has at least one item
	}
	width, release := op.memory.Account.Parallel(min(len(shards), browse.MaxReaders), 1, groupBytes)
	defer release()
	readers, ctx := errgroup.WithContext(protocol.WithKeyspaceID(op.ctx, ks.Name, ks.ID))
	readers.SetLimit(max(width, 1))
	q.PageBytes = scanPageBytes
	var mu sync.Mutex
	visit := func(item client.Item) error {
		mu.Lock()
		defer mu.Unlock()
		if err := op.memory.Grow(2 * sizeOf(item)); err != nil { // a single reader has no reservation
			return err
		}
		return use(item)
	}
	for _, s := range shards {
		readers.Go(func() error {
			for item, err := range op.keyspace.Scan(ctx, q, append(slices.Clip(opts), client.InGroup(s))...) {
				if err == nil {
					err = visit(item)
				}
				if err != nil {
					return err
				}
			}
			return nil
		})
	}
	return readers.Wait()
}

func (k *call) dbSize() error {
	n, err := k.keyspace.Count(k.ctx, store.Query{}, k.reads...)
	k.out.integer(int64(n))
	return err
}

// keysAlone is KEYS outside of a transaction.
func (k *call) keysAlone() error { return k.listKeys(nil, k.reads...) }

// keys is KEYS in a transaction. The commit does not check that the list is still the same.
func (op *operation) keys() error {
	return txn.AsRead(op.listKeys(op.tx.Written(), client.In(op.session), client.At(client.Strong)))
}

// listKeys answers with the keys that match the pattern. written has the uncommitted keys of the transaction, and
// whether each exists.
func (op *operation) listKeys(written map[string]bool, opts ...client.Option) error {
	const stringBytes = 16
	pattern := glob.Compile(op.args[1], store.MaxKey)
	var found []string
	size := 0
	q := store.Query{Prefix: literalPrefix(op.args[1]), KeysOnly: true}
	err := op.scanGroups(q, opts, func(item client.Item) error {
		if _, known := written[item.Key]; known || !pattern.Match(item.Key) {
			return nil
		}
		found = append(found, strings.Clone(item.Key)) // it shares its memory with other keys
		size += bulkSize(len(item.Key))
		if size > maxBytes {
			return &store.Error{Code: store.TooLarge, Msg: errLargeAnswer.Msg, Try: "SCAN"}
		}
		return op.memory.Grow(int64(size + stringBytes*cap(found)))
	})
	if errors.Is(err, store.KeyspaceMigrated) {
		return op.listKeys(written, opts...)
	}
	if err != nil {
		return err
	}
	slices.Sort(found)
	for key, exists := range written {
		if exists && pattern.Match(key) {
			found = append(found, key)
		}
	}
	op.out.array(len(found))
	op.out.grow(size)
	for _, key := range found {
		op.out.text(key)
	}
	return nil
}

// flushDB deletes the keys by their first character, because a prefix must not be empty.
func (k *call) flushDB() error {
	if !k.args.checkFlush(1) {
		return errSyntax
	}
	deleted := 0
	err := k.eachInitial(func(initial string) error {
		r, err := k.keyspace.DeletePrefix(k.ctx, initial, k.writes...)
		deleted += r.Deleted
		return err
	})
	if err != nil && deleted > 0 {
		return &store.Error{Code: store.Unknown, Msg: "only some keys were deleted, and then " + store.AsError(err).Why(), Cause: err, Try: "the command again"}
	}
	k.out.ok()
	return err
}

// eachInitial calls use with each character with which a key begins.
func (op *operation) eachInitial(use func(string) error) error {
	for from := rune(0); from <= utf8.MaxRune; {
		for !utf8.ValidRune(from) {
			from++
		}
		q := store.Query{Limit: 1, KeysOnly: true}
		if from > 0 {
			q.Key = string(from)
		}
		page, err := op.firstPage(q, client.In(op.session))
		if err != nil || len(page.Items) == 0 {
			return txn.AsRead(err)
		}
		initial, _ := utf8.DecodeRuneInString(page.Items[0].Key)
		if err := use(string(initial)); err != nil {
			return err
		}
		from = initial + 1
	}
	return nil
}

// census counts keys for INFO.
type census struct{ keys, expires int }

func (c *census) add(expires bool) {
	c.keys++
	c.expires += int(oneIf(expires))
}

// takeCensus counts the keys at the nearest replicas. Unless all is set, it gives up after one page, and
// reports whether it has counted all keys.
func (op *operation) takeCensus(all bool) (c census, complete bool, err error) {
	q := store.Query{KeysOnly: op.policy == 0} // on ap only values show their TTLs
	opts := []client.Option{client.In(op.session), client.At(client.Eventual)}
	if !all {
		q.Limit = store.MaxPage
		page, err := op.firstPage(q, opts...)
		for _, item := range page.Items {
			c.add(item.Lease != 0 || item.Remaining != nil)
		}
		return c, err == nil && page.Next == "", err
	}
	err = op.scanGroups(q, opts, func(item client.Item) error {
		c.add(item.Lease != 0 || item.Remaining != nil)
		return nil
	})
	if errors.Is(err, store.KeyspaceMigrated) {
		return op.takeCensus(all)
	}
	return c, err == nil, err
}
