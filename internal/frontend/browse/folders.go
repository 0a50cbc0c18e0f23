// Package browse lists the first keys and the folders of a keyspace, and the history of a key, for kvctl and the frontends.
// It uses the scans and watches of package client, and so has their permissions and consistency.
package browse

import (
	"context"
	"iter"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

const (
	// shortScans is the number of entries that Level finds with short scans before it tries a long one.
	// A long scan reads up to a page of each group in vain, but many small folders need no call each.
	shortScans = 256
	// maxSkipped is the number of keys below one folder after which a long scan ends.
	maxSkipped = 256
)

// Entry is a key or a folder.
type Entry struct {
	Key    string // whole, with the prefix; that of a folder ends with "/"
	Folder bool
}

// Level yields the keys and the folders that begin with prefix, in key order. A folder stands for all keys
// that are equal up to their first "/" after the prefix. after is the Key of an entry after which to
// continue, or "" for the beginning. The options are those of a scan. An error is the last element.
//
// Level skips the keys below a folder with a new scan, so the entries are not of one instant. A key that
// exists all the time is in exactly one entry.
func Level(ctx context.Context, k *client.Keyspace, prefix, after string, opts ...client.Option) iter.Seq2[Entry, error] {
	return LevelWithNodes(ctx, k, prefix, after, func([]string) {}, opts...)
}

// LevelWithNodes is like Level, and calls served with the nodes whose replicas serve each scan.
func LevelWithNodes(ctx context.Context, k *client.Keyspace, prefix, after string, served func(nodes []string), opts ...client.Option) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		l := newListing(prefix, after, yield)
		for more := true; more; {
			q := l.nextQuery()
			scan, err := k.BeginScan(ctx, q, opts...)
			if err != nil {
				yield(Entry{}, err)
				return
			}
			served(scan.Nodes())
			more = l.consume(scan.Items(ctx), q.Limit)
			scan.Close()
		}
	}
}

// listing is a call of Level in progress.
type listing struct {
	prefix string
	yield  func(Entry, error) bool

	last      Entry // yielded last
	keysInRow int   // entries since the last folder
	listed    int   // entries since the last long scan began
}

func newListing(prefix, after string, yield func(Entry, error) bool) *listing {
	l := &listing{prefix: prefix, yield: yield, last: Entry{Key: after}}
	if strings.HasPrefix(after, prefix) {
		l.last = l.entryOf(after)
	}
	return l
}

// entryOf returns the entry that includes a key with the prefix.
func (l *listing) entryOf(key string) Entry {
	if i := strings.IndexByte(key[len(l.prefix):], '/'); i >= 0 {
		return Entry{Key: key[:len(l.prefix)+i+1], Folder: true}
	}
	return Entry{Key: key}
}

// nextQuery returns a scan that begins after the last entry. Its limit is one after a folder, and doubles while
// there are only keys.
func (l *listing) nextQuery() store.Query {
	q := store.Query{Prefix: l.prefix, Key: l.last.Key, KeysOnly: true, Limit: l.keysInRow + 1}
	switch {
	case l.last.Folder:
		q.Key = strings.TrimSuffix(q.Key, "/") + "0" // the character after the slash
	case len(q.Key) < store.MaxKey:
		q.Key += "\x00"
	default:
		q.Limit++ // no bound can be longer, so the scan returns the last key again
	}
	if l.listed >= shortScans {
		q.Limit, l.listed = 0, 0
	}
	return q
}

// consume yields the new entries of a scan. It reports whether another scan must follow.
func (l *listing) consume(items iter.Seq2[client.Item, error], limit int) (more bool) {
	read, skipped := 0, 0
	for item, err := range items {
		if err != nil {
			l.yield(Entry{}, err)
			return false
		}
		read++
		entry := l.entryOf(item.Key)
		if entry == l.last {
			if skipped++; skipped > maxSkipped {
				l.listed = 0
				return true
			}
			continue
		}
		if !l.yield(entry, nil) {
			return false
		}
		l.last, l.listed, l.keysInRow, skipped = entry, l.listed+1, l.keysInRow+1, 0
		if entry.Folder {
			l.keysInRow = 0
		}
	}
	return limit > 0 && read == limit
}
