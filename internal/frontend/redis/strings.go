package redis

import (
	"cmp"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// valueOf returns the value of a key that was read. It returns an error if the key has several.
func (t *target) valueOf(item client.Item) ([]byte, error) {
	switch {
	case !item.Found:
		return nil, nil
	case t.policy.Fields():
		return nil, errWrongType
	case len(item.Values) == 1:
		return item.Value, nil
	}
	return nil, &store.Error{Code: store.Conflict, Msg: "the key has " + strconv.Itoa(len(item.Values)) + " concurrent values", Try: "a SET, which replaces them"}
}

func (op *operation) get() error {
	r, err := op.tx.Do(client.GetStep(op.args.key()))
	op.out.valueOr(r.Found, r.Value)
	return err
}

// getAnd answers with the value of the key, and then does a step.
func (op *operation) getAnd(s store.Step) error {
	err := op.get()
	if err == nil {
		_, err = op.tx.Do(s)
	}
	return err
}

func (op *operation) getSet() error { return op.getAnd(client.PutStep(op.args.key(), op.args[2])) }
func (op *operation) getDel() error { return op.getAnd(client.DeleteStep(op.args.key())) }

func (op *operation) getEXWay() (way, error) {
	o, err := op.args.options(2)
	if err != nil || o.life == "" {
		return oneStep, err
	}
	if o.time > 0 {
		if _, invalid := op.args.positiveTimeLeft(o.time, o.life, op.server.cfg.Clock); invalid != nil {
			return readsFirst, nil
		}
	}
	return fixedSteps, nil
}

func (op *operation) getEX() error {
	o, err := op.args.options(2)
	switch {
	case err != nil:
		return err
	case o.life == "":
		return op.get()
	case o.life == "PERSIST":
		return op.getAnd(client.RemoveTTLStep(op.args.key()))
	}
	ttl, invalid := op.args.positiveTimeLeft(o.time, o.life, op.server.cfg.Clock)
	if invalid == nil {
		return op.getAnd(expireStep(op.args.key(), ttl))
	}
	key, err := op.tx.Stat(op.args.key()) // Redis checks the time only if the key exists
	if key.Found {
		return invalid
	}
	op.out.null()
	return err
}

func (op *operation) strlen() error {
	r, err := op.tx.Do(client.GetStep(op.args.key()))
	op.out.integer(int64(len(r.Value)))
	return err
}

// getRange answers with the bytes between two offsets, both included. Negative ones count from the end.
func (op *operation) getRange() error {
	first, errFirst := op.args.integer(2)
	last, errLast := op.args.integer(3)
	if err := cmp.Or(errFirst, errLast); err != nil {
		return err
	}
	r, err := op.tx.Do(client.GetStep(op.args.key()))
	length := int64(len(r.Value))
	offset := func(n int64) int64 {
		if n < 0 {
			return max(0, length+n)
		}
		return n
	}
	if from, to := offset(first), min(offset(last), length-1); from > to || first < 0 && first > last {
		op.out.text("")
	} else {
		op.out.bulk(r.Value[from : to+1])
	}
	return err
}

func (op *operation) setWay() (way, error) {
	step, o, err := op.args.setStep(op.server.cfg.Clock)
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

func (op *operation) set() error {
	step, o, err := op.args.setStep(op.server.cfg.Clock)
	if err == nil && o.get {
		err = op.get()
	}
	if err != nil {
		return err
	}
	written, err := op.doIf(step, o)
	switch {
	case o.get:
	case written:
		op.out.ok()
	default:
		op.out.null()
	}
	return err
}

// doIf does a step unless NX or XX forbids it, and reports whether it has done so.
func (op *operation) doIf(s store.Step, o setOptions) (bool, error) {
	if d, plain := op.tx.(direct); plain && o.absent {
		return d.doIfAbsent(s)
	}
	if o.absent || o.held {
		if key, err := op.tx.Stat(s.Key); err != nil || key.Found != o.held {
			return false, err
		}
	}
	_, err := op.tx.Do(s)
	return true, err
}

func (op *operation) setNX() error {
	written, err := op.doIf(client.PutStep(op.args.key(), op.args[2]), setOptions{absent: true})
	op.out.integer(oneIf(written))
	return err
}

func oneIf(yes bool) int64 {
	if yes {
		return 1
	}
	return 0
}

// setEX is SETEX and PSETEX.
func (op *operation) setEX() error {
	ttl, err := op.args.positiveTimeLeft(2, unitOf(op.name), op.server.cfg.Clock)
	if err == nil {
		_, err = op.tx.Do(store.Step{Op: store.Put, Key: op.args.key(), Value: op.args[3], TTL: ttl})
	}
	op.out.ok()
	return err
}

// update replaces the value of the key by what change makes of it, and keeps its TTL.
func (op *operation) update(change func(txn.Key) ([]byte, error)) (value []byte, err error) {
	key, err := op.tx.Read(op.args.key())
	if err == nil {
		value, err = change(key)
	}
	if err == nil {
		_, err = op.tx.Do(store.Step{Op: store.Put, Key: op.args.key(), Value: value, KeepTTL: true})
	}
	return value, err
}

func (op *operation) appendValue() error {
	value, err := op.update(func(key txn.Key) ([]byte, error) { return append(key.Value, op.args[2]...), nil })
	op.out.integer(int64(len(value)))
	return err
}

func (op *operation) increment() error {
	delta, err := op.args.delta()
	if err != nil {
		return err
	}
	r, err := op.tx.Do(client.IncrementStep(op.args.key(), delta))
	op.out.prefixed(':', string(r.Value))
	return err
}

// Redis computes with the long double of x86-64, and prints 17 decimals.
const (
	floatBits     = 64
	floatExponent = 16384
	floatDecimals = 17
	floatLength   = 5 << 10
)

func (op *operation) incrementByFloat() error {
	value, err := op.update(func(key txn.Key) ([]byte, error) {
		if !key.Found {
			key.Value = []byte("0")
		}
		return addFloats(key.Value, op.args[2])
	})
	op.out.bulk(value)
	return err
}

// hexadecimal matches the start of a number that only Redis reads.
var hexadecimal = regexp.MustCompile(`^[-+]?0[xX]`)

func addFloats(a, b []byte) ([]byte, error) {
	const errNoFloat = refusal("ERR value is not a valid float")
	x, y := parseFloat(a), parseFloat(b)
	if hexadecimal.Match(a) || hexadecimal.Match(b) {
		return nil, ownRefusal{errNoFloat}
	}
	if x == nil || y == nil {
		return nil, errNoFloat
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
