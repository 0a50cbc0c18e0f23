package redis

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// valueOf returns the value of a key that was read. It returns an error if the key has several.
func (k *call) valueOf(item client.Item) ([]byte, error) {
	switch {
	case !item.Found:
		return nil, nil
	case k.policy.Fields():
		return nil, errWrongType
	case len(item.Values) == 1:
		return item.Value, nil
	}
	return nil, &store.Error{Code: store.Conflict, Msg: "the key has " + strconv.Itoa(len(item.Values)) + " concurrent values", Try: "a SET, which replaces them"}
}

func (k *call) get() error {
	item, err := k.keyspace.Get(k.ctx, k.args.key(), k.reads...)
	if err != nil {
		return err
	}
	value, err := k.valueOf(item)
	k.out.valueOr(item.Found, value)
	return err
}

func (k *call) strlen() error {
	item, err := k.keyspace.Get(k.ctx, k.args.key(), k.reads...)
	if err != nil {
		return err
	}
	value, err := k.valueOf(item)
	k.out.integer(int64(len(value)))
	return err
}

// setOptions are the options of a SET.
type setOptions struct {
	ttl          time.Duration // 0: none
	keep         bool          // the TTL that the key has
	absent, held bool          // NX, XX
	get          bool
}

// parseSet returns the options behind the value of a SET.
func parseSet(args [][]byte) (o setOptions, err error) {
	lives := 0
	for i := 0; i < len(args) && err == nil; i++ {
		switch word := strings.ToUpper(string(args[i])); word {
		case "NX":
			o.absent = true
		case "XX":
			o.held = true
		case "GET":
			o.get = true
		case "KEEPTTL":
			o.keep = true
			lives++
		case "EX", "PX", "EXAT", "PXAT":
			if i++; i == len(args) {
				return o, errSyntax
			}
			o.ttl, err = parseTTL("set", word, args[i])
			lives++
		default:
			return o, errSyntax
		}
	}
	if err == nil && (lives > 1 || o.absent && o.held) {
		err = errSyntax
	}
	return o, err
}

// parseTTL returns the time that a number means behind EX, PX, EXAT or PXAT.
func parseTTL(command, unit string, number []byte) (time.Duration, error) {
	n, err := strconv.ParseInt(string(number), 10, 64)
	if err != nil {
		return 0, errNoInteger
	}
	ms := n
	if unit[0] == 'E' {
		if ms = n * 1000; n > math.MaxInt64/1000 {
			ms = -1
		}
	}
	if ms > 0 && strings.HasSuffix(unit, "AT") {
		ms = max(1, ms-time.Now().UnixMilli())
	}
	if ms <= 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		return 0, refusal("ERR invalid expire time in '" + command + "' command")
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func (k *call) set() error {
	o, err := parseSet(k.args[3:])
	if err != nil {
		return err
	}
	if o.held || o.get || o.keep {
		return k.setDepending(o)
	}
	return k.put(k.args[2], o.ttl, o.absent, func(written bool) {
		if written {
			k.out.ok()
			return
		}
		k.out.null()
	})
}

// put writes the key, unless it must be absent and is not.
func (k *call) put(value []byte, ttl time.Duration, absent bool, done func(written bool)) error {
	opts := k.writes
	if ttl > 0 {
		opts = append(opts[:len(opts):len(opts)], client.WithTTL(ttl))
	}
	if absent {
		if err := k.onlyCP("a write only if the key is absent", "a cp keyspace for locks and unique keys"); err != nil {
			return err
		}
		opts = append(opts[:len(opts):len(opts)], client.Create())
	}
	r, err := k.keyspace.Put(k.ctx, k.args.key(), value, opts...)
	if absent && errors.Is(err, store.Conflict) {
		done(false)
		return nil
	}
	k.noteWrite(r)
	if err == nil {
		done(true)
	}
	return err
}

// setDepending sets a key depending on what it has.
func (k *call) setDepending(o setOptions) error {
	if err := k.onlyCP("SET with XX, GET or KEEPTTL", "SET without them, and with EX or PX"); err != nil {
		return err
	}
	var was client.Item
	written := false
	err := k.update(func(item client.Item) (change, error) {
		was, written = item, !(o.absent && item.Found || o.held && !item.Found)
		next := change{keep: !written, value: k.args[2]}
		if o.ttl > 0 {
			next.opts = append(next.opts, client.WithTTL(o.ttl))
		}
		if o.keep && item.Lease != 0 {
			next.opts = append(next.opts, client.WithLease(k.keyspace.Lease(k.args.key(), item.Lease)))
		}
		return next, nil
	})
	switch {
	case err != nil:
		return err
	case o.get:
		k.out.valueOr(was.Found, was.Value)
	case written:
		k.out.ok()
	default:
		k.out.null()
	}
	return nil
}

func (k *call) setNX() error {
	return k.put(k.args[2], 0, true, func(written bool) { k.out.integer(oneIf(written)) })
}

func oneIf(yes bool) int64 {
	if yes {
		return 1
	}
	return 0
}

// setEX is SETEX and PSETEX.
func (k *call) setEX() error {
	ttl, err := parseTTL(k.name, unitOf(k.name), k.args[2])
	if err != nil {
		return err
	}
	return k.put(k.args[3], ttl, false, func(bool) { k.out.ok() })
}

func (k *call) getDel() error {
	if err := k.onlyCP("GETDEL", "GET, then DEL"); err != nil {
		return err
	}
	var was client.Item
	err := k.update(func(item client.Item) (change, error) {
		was = item
		return change{delete: true}, nil
	})
	k.out.valueOr(was.Found, was.Value)
	return err
}

func (k *call) appendValue() error {
	if err := k.onlyCP("APPEND", "GET, then SET"); err != nil {
		return err
	}
	length := 0
	err := k.update(func(item client.Item) (change, error) {
		value := append(item.Value[:len(item.Value):len(item.Value)], k.args[2]...)
		length = len(value)
		next := change{value: value}
		if item.Lease != 0 {
			next.opts = append(next.opts, client.WithLease(k.keyspace.Lease(k.args.key(), item.Lease)))
		}
		return next, nil
	})
	k.out.integer(int64(length))
	return err
}

func (k *call) increment() error {
	delta, err := k.args.delta(k.name)
	if err != nil {
		return err
	}
	sum, r, err := k.keyspace.Increment(k.ctx, k.args.key(), delta, k.writes...)
	k.noteWrite(r)
	k.out.integer(sum)
	return err
}
