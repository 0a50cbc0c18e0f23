package record

import (
	"fmt"
	"iter"
	"slices"
	"sort"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// This file relates scans, counts and prefix deletes to single keys.

// ReadsRange reports whether an operation is a scan or a count.
func ReadsRange(op *history.Op) bool { return op.Kind == history.Scan || op.Kind == history.Count }

// ScannedBefore reports whether a scan must return the key a before the key b.
func ScannedBefore(op *history.Op, a, b string) bool { return a != b && (a < b) != op.Reverse }

// InScan reports whether a scan would return the key if it existed, or whether a count or a prefix delete would
// include it. An operation that names its group includes no keys of other groups.
func (r *Record) InScan(op *history.Op, key string) bool {
	if !strings.HasPrefix(key, op.Prefix) || key < op.Key {
		return false
	}
	if group := r.groupOfKey[generationKey{Generation(op.Group), Ref{op.Keyspace, key}}]; group != "" && op.Group != "" && group != op.Group {
		return false
	}
	full := op.Limit > 0 && len(op.Items) >= op.Limit
	return !full || !ScannedBefore(op, op.Items[len(op.Items)-1].Key, key)
}

// MayIncludeOpaque reports whether the range of a cp operation may have opaque keys: see Opaque.
func MayIncludeOpaque(op *history.Op) bool {
	return slices.ContainsFunc([]string{"lock/", "election/"}, func(queue string) bool {
		return strings.HasPrefix(queue, op.Prefix) || strings.HasPrefix(op.Prefix, queue)
	})
}

// keyWrites is a key with the operations that may have given it a value, by Begin.
type keyWrites struct {
	key    string
	writes []*history.Op
}

// indexWrites returns the keys that may have had a value, by keyspace and in order.
func (r *Record) indexWrites() map[string][]keyWrites {
	writes := map[Ref][]*history.Op{}
	for _, op := range r.Ops {
		for _, s := range slices.Concat([]history.Step{{Kind: op.Kind, Key: op.Key}}, op.Then, op.Else) {
			if k := (Ref{op.Keyspace, s.Key}); !op.Failed() && (s.Kind == history.Put || s.Kind == history.CAS || s.Kind == history.Incr) {
				writes[k] = append(writes[k], op)
			}
		}
	}
	index := map[string][]keyWrites{}
	for _, k := range SortedKeys(writes) {
		index[k.Keyspace] = append(index[k.Keyspace], keyWrites{k.Key, writes[k]})
	}
	return index
}

// KeysIn yields the keys in the range of an operation that may have had a value at any time, with their writes.
func (r *Record) KeysIn(op *history.Op) iter.Seq2[string, []*history.Op] {
	return func(yield func(string, []*history.Op) bool) {
		keys := r.writeIndex()[op.Keyspace]
		first := sort.Search(len(keys), func(i int) bool { return keys[i].key >= op.Prefix })
		for _, k := range keys[first:] {
			if !strings.HasPrefix(k.key, op.Prefix) || r.InScan(op, k.key) && !yield(k.key, k.writes) {
				return
			}
		}
	}
}

// deleteOf returns the part of a prefix delete that deletes one key.
func deleteOf(op *history.Op, key string) *history.Op {
	d := *op
	d.Kind, d.Key, d.Call.Value = history.Delete, key, fmt.Sprint("delete#", op.ID)
	return &d
}

// projectPrefixDelete adds an act for each key of a prefix delete on cp.
func (r *Record) projectPrefixDelete(op *history.Op) {
	for key := range r.KeysIn(op) {
		for _, a := range StrongActs([]*history.Op{deleteOf(op, key)}) {
			a.Op = op
			r.act(Ref{op.Keyspace, key}, a)
		}
	}
}

// addPrefixDelete adds to ByKey what a prefix delete on ap may do. The client deletes the values that a scan shows,
// and does not report them. So each key gets a delete without outcome that covers all values written until then.
func (r *Record) addPrefixDelete(op *history.Op) {
	for key, writes := range r.KeysIn(op) {
		d := deleteOf(op, key)
		d.Answer, d.Covers = history.Answer{Outcome: store.Unclear}, nil
		for _, w := range writes {
			if w.Begin < r.Until(op) {
				d.Covers = append(d.Covers, w.Call.Value)
			}
		}
		if len(d.Covers) > 0 && !op.Failed() {
			r.add(d)
		}
		if op.OK() && op.Session != "" {
			r.prefixDeletes[KeyOf(d)] = append(r.prefixDeletes[KeyOf(d)], op)
		}
	}
}

// PrefixDeletesOf returns the acknowledged prefix deletes on ap that have certainly removed a value, because their
// session had written or read it.
func (r *Record) PrefixDeletesOf(k Ref, value string) (deletes []*history.Op) {
	shows := func(item history.Item) bool {
		return item.Key == k.Key && (item.Value == value || slices.ContainsFunc(item.Siblings, func(s history.Sibling) bool { return s.Value == value }))
	}
	for _, d := range r.prefixDeletes[k] {
		knew := func(op *history.Op) bool {
			if op.Session != d.Session || op.End > d.Begin || !op.OK() {
				return false
			}
			seen, _ := op.Seen()
			return op.Call.Value == value || OwnReads(op) && (slices.Contains(seen, value) || slices.ContainsFunc(op.Items, shows))
		}
		if slices.ContainsFunc(r.ByKey[k], knew) || slices.ContainsFunc(r.scansOf[k], knew) {
			deletes = append(deletes, d)
		}
	}
	return deletes
}
