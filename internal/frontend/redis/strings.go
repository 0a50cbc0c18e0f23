package redis

import (
	"cmp"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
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
	r, err := k.tx.Do(client.GetStep(k.args.key()))
	k.out.valueOr(r.Found, r.Value)
	return err
}

// getAnd answers with the value of the key, and then does a step.
func (k *call) getAnd(s store.Step) error {
	err := k.get()
	if err == nil {
		_, err = k.tx.Do(s)
	}
	return err
}

func (k *call) getSet() error { return k.getAnd(client.PutStep(k.args.key(), k.args[2])) }
func (k *call) getDel() error { return k.getAnd(client.DeleteStep(k.args.key())) }

func (k *call) getEXWay() (way, error) {
	o, err := k.args.options(2)
	if err != nil || o.life == "" {
		return oneStep, err
	}
	if o.time > 0 {
		if _, invalid := k.args.positiveTimeLeft(o.time, o.life); invalid != nil {
			return readsFirst, nil
		}
	}
	return fixedSteps, nil
}

func (k *call) getEX() error {
	o, err := k.args.options(2)
	switch {
	case err != nil:
		return err
	case o.life == "":
		return k.get()
	case o.life == "PERSIST":
		return k.getAnd(client.RemoveTTLStep(k.args.key()))
	}
	ttl, invalid := k.args.positiveTimeLeft(o.time, o.life)
	if invalid == nil {
		return k.getAnd(expireStep(k.args.key(), ttl))
	}
	key, err := k.tx.Stat(k.args.key()) // Redis checks the time only if the key exists
	if key.Found {
		return invalid
	}
	k.out.null()
	return err
}

func (k *call) strlen() error {
	r, err := k.tx.Do(client.GetStep(k.args.key()))
	k.out.integer(int64(len(r.Value)))
	return err
}

// getRange answers with the bytes between two offsets, both included. Negative ones count from the end.
func (k *call) getRange() error {
	first, errFirst := k.args.integer(2)
	last, errLast := k.args.integer(3)
	if err := cmp.Or(errFirst, errLast); err != nil {
		return err
	}
	r, err := k.tx.Do(client.GetStep(k.args.key()))
	length := int64(len(r.Value))
	offset := func(n int64) int64 {
		if n < 0 {
			return max(0, length+n)
		}
		return n
	}
	if from, to := offset(first), min(offset(last), length-1); from > to || first < 0 && first > last {
		k.out.text("")
	} else {
		k.out.bulk(r.Value[from : to+1])
	}
	return err
}

func (k *call) setWay() (way, error) {
	step, o, err := k.args.setStep()
	switch {
	case err != nil:
		return oneStep, err
	case o.absent && !o.get && step.Op == store.Put:
		return ifAbsent, nil
	case o.absent || o.held:
		return readsFirst, nil
	case o.get:
		return fixedSteps, nil
	}
	return oneStep, nil
}

func (k *call) set() error {
	step, o, err := k.args.setStep()
	if err == nil && o.get {
		err = k.get()
	}
	if err != nil {
		return err
	}
	written, err := k.doIf(step, o)
	switch {
	case o.get:
	case written:
		k.out.ok()
	default:
		k.out.null()
	}
	return err
}

// doIf does a step unless NX or XX forbids it, and reports whether it has done so.
func (k *call) doIf(s store.Step, o setOptions) (bool, error) {
	if d, plain := k.tx.(direct); plain && o.absent {
		return d.doIfAbsent(s)
	}
	if o.absent || o.held {
		if key, err := k.tx.Stat(s.Key); err != nil || key.Found != o.held {
			return false, err
		}
	}
	_, err := k.tx.Do(s)
	return true, err
}

func (k *call) setNX() error {
	written, err := k.doIf(client.PutStep(k.args.key(), k.args[2]), setOptions{absent: true})
	k.out.integer(oneIf(written))
	return err
}

func oneIf(yes bool) int64 {
	if yes {
		return 1
	}
	return 0
}

// setEX is SETEX and PSETEX.
func (k *call) setEX() error {
	ttl, err := k.args.positiveTimeLeft(2, unitOf(k.name))
	if err == nil {
		_, err = k.tx.Do(store.Step{Op: store.Put, Key: k.args.key(), Value: k.args[3], TTL: ttl})
	}
	k.out.ok()
	return err
}

// update replaces the value of the key by what change makes of it, and keeps its TTL.
func (k *call) update(change func(txn.Key) ([]byte, error)) (value []byte, err error) {
	key, err := k.tx.Read(k.args.key())
	if err == nil {
		value, err = change(key)
	}
	if err == nil {
		_, err = k.tx.Do(store.Step{Op: store.Put, Key: k.args.key(), Value: value, KeepTTL: true})
	}
	return value, err
}

func (k *call) appendValue() error {
	value, err := k.update(func(key txn.Key) ([]byte, error) { return slices.Concat(key.Value, k.args[2]), nil })
	k.out.integer(int64(len(value)))
	return err
}

func (k *call) increment() error {
	delta, err := k.args.delta()
	if err != nil {
		return err
	}
	r, err := k.tx.Do(client.IncrementStep(k.args.key(), delta))
	k.out.prefixed(':', string(r.Value))
	return err
}

// Redis computes with the long double of x86-64, and prints 17 decimals.
const (
	floatBits     = 64
	floatExponent = 16384
	floatDecimals = 17
	floatLength   = 5 << 10
)

func (k *call) incrementByFloat() error {
	value, err := k.update(func(key txn.Key) ([]byte, error) {
		if !key.Found {
			key.Value = []byte("0")
		}
		return addFloats(key.Value, k.args[2])
	})
	k.out.bulk(value)
	return err
}

func addFloats(a, b []byte) ([]byte, error) {
	x, y := parseFloat(a), parseFloat(b)
	if x == nil || y == nil {
		return nil, refusal("ERR value is not a valid float")
	}
	if x.IsInf() || y.IsInf() || x.Add(x, y).MantExp(nil) > floatExponent {
		return nil, refusal("ERR increment would produce NaN or Infinity")
	}
	text := strings.TrimSuffix(strings.TrimRight(x.Text('f', floatDecimals), "0"), ".")
	if text == "-0" {
		text = "0"
	}
	return []byte(text), nil
}

// parseFloat returns nil for a text that is no decimal number in the range of a long double.
func parseFloat(text []byte) *big.Float {
	if len(text) >= floatLength || slices.Contains(text, 'p') || slices.Contains(text, 'P') {
		return nil
	}
	f, _, err := big.ParseFloat(string(text), 10, floatBits, big.ToNearestEven)
	if err != nil || max(f.MantExp(nil), -f.MantExp(nil)) > floatExponent {
		return nil
	}
	return f
}
