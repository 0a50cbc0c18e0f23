package workload

import (
	"fmt"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// folders reads and writes keys in small directories of an ap keyspace. Unless noScans is set, it
// also scans, counts and deletes whole directories.
type folders struct {
	scriptBase
	noScans bool
	queued  []step
}

func (f *folders) next() step {
	if len(f.queued) > 0 {
		s := f.queued[0]
		f.queued = f.queued[1:]
		return s
	}
	dir := f.keys.pick()
	key := fmt.Sprintf("%s/%d", dir, f.rng.IntN(scanKeys))
	scan := step{kind: history.Scan, space: f.space, key: dir + "/", level: store.Causal, page: scanPage}
	n := f.rng.IntN(100)
	switch {
	case n < 40:
		return f.put(key)
	case n < 41 && !f.noScans: // the second scan must show nothing of the first
		f.queued = []step{{kind: history.DeletePrefix, space: f.space, key: scan.key}, scan}
		return scan
	case n < 52:
		if s, ok := f.remove(key); ok {
			return s
		}
		return f.get(key, store.Causal)
	case n < 71 || f.noScans:
		return f.get(key, store.Causal)
	}
	switch {
	case n >= 95:
		scan.level = store.Eventual
	case n >= 92:
		scan.level, scan.bound = store.Bounded, readBound
	}
	return f.varyScan(scan)
}

// expiringValues writes values with a TTL, refreshes and deletes them, and reads them. A refresh
// covers what the client last read of the key or, on lww, may replace whatever the node holds.
type expiringValues struct{ scriptBase }

func (e *expiringValues) next() step {
	key := e.keys.pick()
	switch n := e.rng.IntN(100); {
	case n < 32:
		s := e.put(key)
		s.ttl = shortTTL + time.Duration(e.rng.Int64N(int64(longTTL-shortTTL)))
		return e.withRandomW(s, chanceAllAdds)
	case n < 36:
		return e.put(key)
	case n < 39:
		if s, ok := e.remove(key); ok {
			return s
		}
	}
	return e.get(key, store.Causal)
}

// fields puts and removes fields of maps. It draws them from a small pool, so that removed fields
// are put again.
type fields struct{ scriptBase }

func (f *fields) next() step {
	key := f.keys.pick()
	field := fmt.Sprintf("f%d", f.rng.IntN(poolOfMembers))
	switch n := f.rng.IntN(100); {
	case n < 36:
		return f.withRandomW(step{kind: history.Put, space: f.space, key: key, field: field, value: f.value()}, chanceAllAdds)
	case n < 52:
		return f.withRandomW(step{kind: history.Remove, space: f.space, key: key, field: field, value: f.unique("d")}, chanceAllAdds)
	case n < 54:
		return f.withRandomW(step{kind: history.Delete, space: f.space, key: key, value: f.unique("d")}, chanceAllAdds)
	case n < 60:
		return f.get(key, store.Quorum)
	}
	return f.get(key, store.Causal)
}
