package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// eachItem reads the keys of the command, of which some at a time, and calls use with the items in the
// order of the keys. It ends at the first error.
func (k *call) eachItem(some int, use func(client.Item) error) error {
	for keys := range slices.Chunk(k.args.texts(1), some) {
		got, err := k.keyspace.GetMulti(k.ctx, keys, k.reads...)
		if err != nil {
			return err
		}
		for _, g := range got {
			if err := cmp.Or(g.Err, use(g.Item)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (k *call) mget() error {
	size := 0
	k.out.array(len(k.args) - 1)
	return k.eachItem(client.MaxBatch, func(item client.Item) error {
		if size += len(item.Value); size > maxBytes {
			return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the values have more than %d bytes", maxBytes), Try: "fewer keys"}
		}
		value, err := k.valueOf(item)
		k.out.valueOr(item.Found && err == nil, value) // null, as Redis does for a key of another type
		return nil
	})
}

// exists reads no more keys at a time than a batch has room for if all values are large.
func (k *call) exists() error {
	found := int64(0)
	err := k.eachItem(client.MaxBatchBytes/store.MaxValue, func(item client.Item) error {
		found += oneIf(item.Found)
		return nil
	})
	k.out.integer(found)
	return err
}

func (k *call) del() error {
	keys := k.args.texts(1)
	if len(keys) == 1 {
		r, err := k.keyspace.Delete(k.ctx, keys[0], k.writes...)
		k.noteWrite(r)
		k.out.integer(oneIf(r.Found))
		return err
	}
	slices.Sort(keys)
	commands := make([]store.Command, 0, len(keys))
	for _, key := range slices.Compact(keys) {
		commands = append(commands, store.Command{Op: store.Delete, Key: key})
	}
	found, err := k.writeMany(commands)
	k.out.integer(found)
	return err
}

// writeMany writes several keys, and returns how many existed. If only some were written, the error is
// Unknown.
func (k *call) writeMany(commands []store.Command) (found int64, err error) {
	written := 0
	for some := range slices.Chunk(commands, client.MaxBatch) {
		done, failed := k.keyspace.Batch(k.ctx, some, k.writes...)
		for _, d := range done {
			if d.Err != nil {
				if store.OutcomeOf(failed) != store.Unclear { // which must not be hidden by a definite error
					failed = d.Err
				}
				continue
			}
			written++
			found += oneIf(d.Found)
			k.noteWrite(d.Result)
		}
		if err = failed; err != nil {
			break
		}
	}
	if err != nil && written > 0 {
		err = &store.Error{Code: store.Unknown, Msg: fmt.Sprintf("%d of %d keys were written", written, len(commands)), Cause: err, Try: "the command again"}
	}
	return found, err
}

// mset sets all keys at one revision on cp, and at the same time on ap.
func (k *call) mset() error {
	mode, err := k.mode()
	if err != nil {
		return err
	}
	puts, err := k.args.msetSteps()
	if err != nil {
		return err
	}
	if mode == store.CP {
		var r client.TxnResult
		r, err = k.keyspace.Txn(k.ctx, store.Txn{Then: puts.steps}, k.writes...)
		k.noteWrite(client.Result{Proof: r.Proof})
	} else {
		commands := make([]store.Command, 0, len(puts.steps))
		for _, s := range puts.steps {
			commands = append(commands, store.Command{Op: store.Put, Key: s.Key, Value: s.Value})
		}
		_, err = k.writeMany(commands)
	}
	k.out.ok()
	return err
}

func (k *call) typeOf() error {
	item, err := k.keyspace.Get(k.ctx, k.args.key(), k.reads...)
	if err != nil {
		return err
	}
	switch {
	case !item.Found:
		k.out.status("none")
	case k.policy == store.Set:
		k.out.status("set")
	case k.policy == store.Map:
		k.out.status("hash")
	default:
		k.out.status("string")
	}
	return nil
}

func (k *call) dbSize() error {
	n, err := k.keyspace.Count(k.ctx, store.Query{}, k.reads...)
	k.out.integer(int64(n))
	return err
}

// expire is EXPIRE and PEXPIRE. It writes the value again, with a TTL.
func (k *call) expire() error {
	unset, set, err := parseExpire(k.args[3:])
	if err != nil {
		return err
	}
	n, err := strconv.ParseInt(string(k.args[2]), 10, 64)
	if err != nil {
		return errNoInteger
	}
	over, ttl := n <= 0, time.Duration(0)
	if !over {
		if ttl, err = parseTTL(k.name, unitOf(k.name), k.args[2]); err != nil {
			return err
		}
	}
	if err := k.onlyCP(strings.ToUpper(k.name), "SET with EX or PX"); err != nil {
		return err
	}
	changed := false
	err = k.update(func(item client.Item) (change, error) {
		changed = item.Found && !(unset && item.Lease != 0) && !(set && item.Lease == 0)
		next := change{keep: !changed, delete: over, value: item.Value}
		if !over {
			next.opts = append(next.opts, client.WithTTL(ttl))
		}
		return next, nil
	})
	k.out.integer(oneIf(changed))
	return err
}

// parseExpire returns whether the key must have no TTL, or must have one.
func parseExpire(args [][]byte) (unset, set bool, err error) {
	for _, arg := range args {
		switch strings.ToUpper(string(arg)) {
		case "NX":
			unset = true
		case "XX":
			set = true
		case "GT", "LT":
			return false, false, &store.Error{Code: store.Unsupported, Msg: "GT and LT are not supported", Try: "NX, XX or none"}
		default:
			return false, false, refusal("ERR Unsupported option " + clip(arg))
		}
	}
	if unset && set {
		return false, false, refusal("ERR NX and XX, GT or LT options at the same time are not compatible")
	}
	return unset, set, nil
}

func (k *call) persist() error {
	if err := k.onlyCP("PERSIST", "GET, then SET"); err != nil {
		return err
	}
	changed := false
	err := k.update(func(item client.Item) (change, error) {
		changed = item.Found && item.Lease != 0
		return change{keep: !changed, value: item.Value}, nil
	})
	k.out.integer(oneIf(changed))
	return err
}

// Answers of TTL for keys without one.
const (
	ttlAbsent = -2
	ttlNone   = -1
)

// ttl is TTL and PTTL.
func (k *call) ttl() error {
	item, err := k.keyspace.Get(k.ctx, k.args.key(), k.reads...)
	if err != nil {
		return err
	}
	left := time.Duration(0)
	switch {
	case !item.Found:
		k.out.integer(ttlAbsent)
		return nil
	case item.Lease != 0:
		if left, err = k.leaseLeft(item); err != nil {
			return err
		}
	default:
		for _, r := range item.Remaining {
			left = max(left, r)
		}
	}
	switch {
	case left == 0:
		k.out.integer(ttlNone)
	case k.name[0] == 'p':
		k.out.integer(int64(left / time.Millisecond))
	default:
		k.out.integer(int64(left.Round(time.Second) / time.Second))
	}
	return nil
}

// leaseLeft returns how long the lease of a key lives. Only the leader of the group knows that.
func (k *call) leaseLeft(item client.Item) (time.Duration, error) {
	leases := k.keyspace.Leases(k.ctx, client.In(k.session), client.At(client.Strong), client.InGroup(item.Proof.Group.Shard))
	for lease, err := range leases {
		switch {
		case err != nil:
			return 0, err
		case lease.ID == item.Lease && lease.Remaining > 0:
			return lease.Remaining, nil
		case lease.ID >= item.Lease:
			return 0, errLeaseUnknown
		}
	}
	return 0, errLeaseUnknown
}

var errLeaseUnknown = &store.Error{Code: store.Unavailable, Msg: "the group's leader is not known to have the lease of the key", Try: "again"}
