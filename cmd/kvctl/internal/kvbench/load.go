package kvbench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// OpMix is a mix of reads and writes of single keys, in the proportions of Config.Mix.
const OpMix = "mix"

// Ops lists the operations that can be measured.
var Ops = []string{OpMix, "get", "put", "incr", "txn", "scan", "watch"}

// scanSize is how many keys one scan reads.
const scanSize = 100

// load is what each client does.
type load struct {
	op, mix string
	read    int // percent
	at      []client.Option
	prefix  string // of all keys
	value   []byte
}

// load returns what each client does.
func (c Config) load() (load, error) {
	l := load{op: c.Op, mix: c.Mix}
	var err error
	switch {
	case !slices.Contains(Ops, c.Op):
		return l, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--op %.40q is not known", c.Op), Try: "--op " + strings.Join(Ops, ", ")}
	case c.Op == "get":
		l.read = 100
	case c.Op == OpMix:
		l.read, err = parseMix(c.Mix)
	}
	return l, err
}

// String returns the name of the load in the result.
func (l load) String() string {
	if l.op == OpMix {
		return l.mix
	}
	return l.op
}

// reads reports whether the load needs keys that exist.
func (l load) reads() bool { return l.read > 0 || l.op == "scan" }

func (l load) cpOnly() bool { return l.op == "incr" || l.op == "txn" || l.op == "watch" }

// worker is one client.
type worker struct {
	load
	k       *client.Keyspace
	session *client.Session
	own     string // key that nobody else writes
	watch   *client.Watch
}

func (w *worker) begin(ctx context.Context) (err error) {
	if w.op == "watch" {
		w.watch, err = w.k.Watch(ctx, store.WatchQuery{Key: w.own}, client.In(w.session), client.WithTimeout(opTimeout))
	}
	return err
}

func (w *worker) end() {
	if w.watch != nil {
		w.watch.Close()
	}
}

// operate does one operation and returns its kind. It does not cancel a write, which could then be applied after
// cleanUp.
func (w *worker) operate(ctx context.Context) (kind opKind, err error) {
	ctx = context.WithoutCancel(ctx)
	key := w.key(rand.IntN(keyCount))
	opts := []client.Option{client.In(w.session), client.WithTimeout(opTimeout)}
	switch {
	case w.op == "incr":
		_, _, err = w.k.Increment(ctx, key, 1, opts...)
	case w.op == "txn":
		_, err = w.k.Txn(ctx, w.txn(key), opts...)
	case w.op == "scan":
		return aRead, w.scan(ctx, key, append(opts, w.at...))
	case w.op == "watch":
		return aWrite, w.noticed(ctx, opts)
	case rand.IntN(100) < w.read:
		_, err = w.k.Get(ctx, key, append(opts, w.at...)...)
		return aRead, err
	default:
		_, err = w.k.Put(ctx, key, w.value, opts...)
	}
	return aWrite, err
}

// txn returns a transaction with one comparison and writes to two keys of a group.
func (w *worker) txn(key string) store.Txn {
	tagged := key + "{" + strings.TrimPrefix(key, w.prefix) + "}"
	a, b := tagged+"/value", tagged+"/writes"
	return store.Txn{
		If:   []store.Compare{{Key: a, Target: store.TargetLease, Relation: store.Equal}},
		Then: []store.Step{client.PutStep(a, w.value), client.IncrementStep(b, 1)},
	}
}

func (w *worker) scan(ctx context.Context, from string, opts []client.Option) error {
	for _, err := range w.k.Scan(ctx, store.Query{Prefix: w.prefix, Key: from, Limit: scanSize}, opts...) {
		if err != nil {
			return err
		}
	}
	return nil
}

// noticed writes the client's own key and waits until its watch reports the change.
func (w *worker) noticed(ctx context.Context, opts []client.Option) error {
	r, err := w.k.Put(ctx, w.own, w.value, opts...)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	for {
		change, err := w.watch.Next(ctx)
		if err != nil || change.Revision >= r.Revision {
			return err
		}
	}
}
