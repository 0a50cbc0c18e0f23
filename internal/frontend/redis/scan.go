package redis

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/glob"
	"github.com/dialkv/dialkv/store"
)

const (
	maxCursors    = 4096
	maxCursor     = 1 << 53 // clients may keep cursors as floating-point numbers
	defaultLooked = 10      // keys that a SCAN looks at, as in Redis
)

// cursors maps the numbers of SCAN to places in keyspaces. Any connection may continue a scan. The oldest
// cursors are forgotten.
type cursors struct {
	mu     sync.Mutex
	places map[uint64]place
	order  []uint64 // a ring
	oldest int
}

// place is where a scan continues.
type place struct {
	keyspace string
	from     string // the first key that was not looked at
}

// add returns a new cursor. It is random, so that it means nothing at another node.
func (c *cursors) add(p place) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.places == nil {
		c.places = make(map[uint64]place)
	}
	id := 1 + rand.Uint64N(maxCursor-1)
	if len(c.order) < maxCursors {
		c.order = append(c.order, id)
	} else {
		delete(c.places, c.order[c.oldest])
		c.order[c.oldest] = id
		c.oldest = (c.oldest + 1) % maxCursors
	}
	c.places[id] = p
	return id
}

// find returns the place of a cursor. It remains valid, because a client may repeat a call.
func (c *cursors) find(id uint64, keyspace string) (place, error) {
	if id == 0 {
		return place{keyspace: keyspace}, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p, ok := c.places[id]
	if !ok || p.keyspace != keyspace {
		return p, &store.Error{Code: store.Compacted, Keyspace: keyspace, Msg: "this node does not know the cursor: it belongs to another node or keyspace, or has expired", Try: "SCAN 0"}
	}
	return p, nil
}

// scanOptions are the options of a SCAN.
type scanOptions struct {
	pattern  []byte
	count    int
	typeName string // "": any
}

func parseScan(args arguments) (o scanOptions, err error) {
	o.count, o.pattern = defaultLooked, []byte("*")
	for ; len(args) > 0; args = args[2:] {
		if len(args) == 1 {
			return o, errSyntax
		}
		switch value := args[1]; strings.ToUpper(string(args[0])) {
		case "MATCH":
			o.pattern = value
		case "COUNT":
			n, err := args.integer(1)
			if err != nil {
				return o, err
			}
			o.count = int(max(0, min(n, store.MaxPage)))
			if o.count < 1 {
				return o, errSyntax
			}
		case "TYPE":
			o.typeName = strings.ToLower(string(value))
		default:
			return o, errSyntax
		}
	}
	return o, nil
}

func (k *call) scan() error {
	id, err := strconv.ParseUint(string(k.args[1]), 10, 64)
	if err != nil {
		return refusal("ERR invalid cursor")
	}
	o, err := parseScan(k.args[2:])
	if err != nil {
		return err
	}
	at, err := k.server.cursors.find(id, k.keyspace.Name())
	if err != nil {
		return err
	}
	page, err := k.firstPage(store.Query{Key: at.from, Prefix: literalPrefix(o.pattern), KeysOnly: true, Limit: o.count}, k.reads...)
	if err != nil {
		return err
	}
	next := uint64(0)
	if page.Next != "" {
		next = k.server.cursors.add(place{k.keyspace.Name(), page.Next})
	}
	pattern := glob.Compile(o.pattern, store.MaxKey)
	found := slices.DeleteFunc(page.Items, func(item store.Item) bool {
		return (o.typeName != "" && o.typeName != k.typeName()) || !pattern.Match(item.Key)
	})
	k.out.array(2)
	k.out.text(strconv.FormatUint(next, 10))
	k.out.array(len(found))
	for _, item := range found {
		k.out.text(item.Key)
	}
	return nil
}

// literalPrefix returns what all keys that match the pattern begin with.
func literalPrefix(pattern []byte) string {
	if at := bytes.IndexAny(pattern, `*?[\`); at >= 0 {
		pattern = pattern[:at]
	}
	for pattern = pattern[:min(len(pattern), store.MaxKey)]; !utf8.Valid(pattern); {
		pattern = pattern[:len(pattern)-1]
	}
	return string(pattern)
}
