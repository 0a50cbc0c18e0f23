package isolation

import (
	"errors"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// This file is the definition of the levels. It uses nothing of the analysis, so a
// mistake in the analysis cannot make a history pass.

// action is the start or the commit of a transaction. A witness is a sequence of actions.
type action struct {
	txn    int32 // index in the history
	commit bool
}

// database executes transactions as a witness orders them.
type database struct {
	level     Level
	keys      map[string]*keyLog
	started   []int32 // by transaction: the time of its start. Time counts actions from 1
	committed []bool  // by transaction
	// latestBegin has the highest Begin of the started transactions: by session, or under "" if the
	// level includes real time.
	latestBegin map[string]int64
}

// keyLog has the committed writes to a key. Each state of the key is the result of a prefix of them.
type keyLog struct {
	kind   Kind
	values []string
	times  []int32        // of the commit of each value
	length map[string]int // of a register or set: the length of the prefix that ends with each value
}

// replay returns nil if the witness proves that the transactions have the level. It must contain all
// successful transactions and no failed one. Executed in its order, they must get all their answers.
func replay(txns []Transaction, level Level, witness []action) error {
	db := &database{level, map[string]*keyLog{}, make([]int32, len(txns)), make([]bool, len(txns)), map[string]int64{}}
	overlap := level == SnapshotIsolation || level == StrongSessionSnapshotIsolation
	for i, a := range witness {
		t, now := &txns[a.txn], int32(i+1)
		var err error
		switch started := db.started[a.txn]; {
		case t.Outcome == store.Failed:
			err = errors.New("has failed")
		case !a.commit && started == 0:
			db.started[a.txn], err = now, db.start(t)
		case a.commit && started != 0 && !db.committed[a.txn] && (overlap || started == now-1):
			db.committed[a.txn], err = true, db.commit(t, started, now)
		default:
			err = errors.New("starts or commits out of turn")
		}
		if err != nil {
			return fmt.Errorf("T%d %w", t.ID, err)
		}
	}
	for i := range txns {
		if !db.committed[i] && (txns[i].Outcome == store.OK || db.started[i] != 0) {
			return fmt.Errorf("T%d does not commit", txns[i].ID)
		}
	}
	return nil
}

// log returns the log of a key, which is empty at first.
func (db *database) log(key string) *keyLog {
	k := db.keys[key]
	if k == nil {
		k = &keyLog{}
		db.keys[key] = k
	}
	return k
}

// clock returns the key of a transaction in latestBegin, and whether the level orders it by time.
func (db *database) clock(t *Transaction) (string, bool) {
	if db.level == StrongSessionSerializable || db.level == StrongSessionSnapshotIsolation {
		return t.Session, t.Session != ""
	}
	return "", db.level == StrictSerializable
}

// start executes the reads of a transaction.
func (db *database) start(t *Transaction) error {
	if clock, ok := db.clock(t); ok {
		if latest, ok := db.latestBegin[clock]; !ok || t.Begin > latest {
			db.latestBegin[clock] = t.Begin
		}
	}
	if t.Outcome != store.OK {
		return nil // it has no answers
	}
	own := map[string][]string{}
	for _, op := range t.Ops {
		k := db.log(op.Key)
		if op.Kind != Read {
			k.kind, own[op.Key] = op.Kind, append(own[op.Key], op.Value)
			continue
		}
		n := len(k.values)
		if db.level == ReadCommitted && (k.kind != Append || len(own[op.Key]) == 0) {
			n = k.olderState(op.Seen, own[op.Key])
		}
		if !k.returns(n, own[op.Key], op.Seen) {
			return fmt.Errorf("reads another value of %s", showKey(op.Key))
		}
	}
	return nil
}

// commit applies the writes of a transaction. Of two writers of a key that overlap, the second cannot
// commit.
func (db *database) commit(t *Transaction, started, now int32) error {
	if clock, ok := db.clock(t); ok && t.Outcome == store.OK && db.latestBegin[clock] > max(t.Begin, t.End) {
		return errors.New("commits after the start of a transaction that began after its end")
	}
	for _, op := range t.Ops {
		if op.Kind == Read {
			continue
		}
		k := db.log(op.Key)
		if n := len(k.times); n > 0 && started < k.times[n-1] && k.times[n-1] < now {
			return fmt.Errorf("overlaps with another writer of %s", showKey(op.Key))
		}
		k.kind, k.values, k.times = op.Kind, append(k.values, op.Value), append(k.times, now)
		if op.Kind != Append {
			if k.length == nil {
				k.length = map[string]int{}
			}
			k.length[op.Value] = len(k.values)
		}
	}
	return nil
}

// olderState returns the length of the only prefix from which a read can have got its result, if that
// prefix ends with a commit. Otherwise it returns the length of the log.
func (k *keyLog) olderState(seen, own []string) int {
	n := len(seen) - len(own)
	if k.kind == Write && len(seen) > 0 {
		n = k.length[seen[0]]
	}
	if n < 0 || n >= len(k.values) || n > 0 && k.times[n-1] == k.times[n] {
		return len(k.values)
	}
	return n
}

// returns reports whether a read returns seen after the first n committed writes and the own writes of
// the reader.
func (k *keyLog) returns(n int, own, seen []string) bool {
	switch {
	case k.kind == Write && len(own) > 0:
		return slices.Equal(seen, own[len(own)-1:])
	case k.kind == Write:
		return slices.Equal(seen, k.values[max(n-1, 0):n])
	case len(seen) != n+len(own):
		return false
	case k.kind == Append:
		return slices.Equal(seen[:n], k.values[:n]) && slices.Equal(seen[n:], own)
	}
	found := make([]bool, len(seen))
	for _, member := range seen {
		i := k.length[member] - 1
		if j := slices.Index(own, member); j >= 0 {
			i = n + j
		} else if i >= n {
			return false
		}
		if i < 0 || found[i] {
			return false
		}
		found[i] = true
	}
	return true
}
