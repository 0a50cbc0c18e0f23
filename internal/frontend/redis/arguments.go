package redis

import (
	"math"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/decimal"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// arguments are the words of a command, beginning with its name. Their methods need no connection and no keyspace.
type arguments [][]byte

func (args arguments) name() string { return strings.ToLower(string(args[0])) }

func (args arguments) key() string { return string(args[1]) }

// word returns an argument in capital letters.
func (args arguments) word(i int) string { return strings.ToUpper(string(args[i])) }

// texts returns the arguments from a position on.
func (args arguments) texts(from int) []string {
	out := make([]string, 0, len(args)-from)
	for _, arg := range args[from:] {
		out = append(out, string(arg))
	}
	return out
}

func (args arguments) integer(i int) (int64, error) {
	n, ok := decimal.Parse(args[i])
	if !ok {
		return 0, errNoInteger
	}
	return n, nil
}

// delta returns by how much INCR, DECR, INCRBY or DECRBY changes the key.
func (args arguments) delta() (n int64, err error) {
	if n = 1; len(args) > 2 {
		n, err = args.integer(2)
	}
	switch {
	case err != nil || args.name()[0] != 'd':
		return n, err
	case n == math.MinInt64:
		return 0, refusal("ERR decrement would overflow")
	}
	return -n, nil
}

// pairs returns the steps of MSET or MSETNX: one for each key, with the last of its values. It returns TooLarge
// for more than limit keys.
func (args arguments) pairs(limit int) ([]store.Step, error) {
	if len(args)%2 == 0 {
		return nil, wrongArity(args.name())
	}
	var steps []store.Step
	at := make(map[string]int)
	for i := 1; i < len(args); i += 2 {
		key := string(args[i])
		if _, known := at[key]; !known {
			at[key], steps = len(steps), append(steps, store.Step{Op: store.Put, Key: key})
		}
		if len(steps) > limit {
			return nil, txn.ErrTooManyKeys
		}
		steps[at[key]].Value = args[i+1]
	}
	return steps, nil
}

// setOptions are the options of SET and GETEX.
type setOptions struct {
	life         string // EX, PX, EXAT, PXAT, KEEPTTL, PERSIST or ""
	time         int    // the position of the number behind life, or 0
	absent, held bool   // NX, XX
	get          bool
}

// options parses the options of SET or GETEX, from a position on. An option may be repeated.
func (args arguments) options(from int) (o setOptions, err error) {
	isSet := args.name() == "set"
	for i := from; i < len(args); i++ {
		word := args.word(i)
		timed := word == "EX" || word == "PX" || word == "EXAT" || word == "PXAT"
		switch {
		case isSet && word == "NX" && !o.held:
			o.absent = true
		case isSet && word == "XX" && !o.absent:
			o.held = true
		case isSet && word == "GET":
			o.get = true
		case o.life != "" && o.life != word:
			return o, errSyntax
		case isSet && word == "KEEPTTL", !isSet && word == "PERSIST":
			o.life = word
		case timed && i+1 < len(args):
			i++
			o.life, o.time = word, i
		default:
			return o, errSyntax
		}
	}
	return o, nil
}

// setStep returns the step of SET, and its options. The step deletes the key if its time has passed.
func (args arguments) setStep(clock func() time.Time) (store.Step, setOptions, error) {
	o, err := args.options(3)
	step := store.Step{Op: store.Put, Key: args.key(), Value: args[2], KeepTTL: o.life == "KEEPTTL"}
	if err != nil || o.time == 0 {
		return step, o, err
	}
	step.TTL, err = args.positiveTimeLeft(o.time, o.life, clock)
	if step.TTL == 0 {
		step = store.Step{Op: store.Delete, Key: step.Key}
	}
	return step, o, err
}

// unitOf returns EX, PX, EXAT or PXAT for the time of SETEX, EXPIRE and their variants.
func unitOf(name string) string {
	unit := "EX"
	if name[0] == 'p' {
		unit = "PX"
	}
	if strings.HasSuffix(name, "at") {
		unit += "AT"
	}
	return unit
}

// timeLeft returns the TTL that an argument gives in the unit, or 0 if that time has passed.
func (args arguments) timeLeft(i int, unit string, clock func() time.Time) (time.Duration, error) {
	ms, err := args.integer(i)
	if err != nil {
		return 0, err
	}
	if unit[0] == 'E' {
		if ms > math.MaxInt64/1000 || ms < math.MinInt64/1000 {
			return 0, args.invalidTime()
		}
		ms *= 1000
	}
	if now := clock().UnixMilli(); strings.HasSuffix(unit, "AT") {
		ms = max(ms, now) - now
	} else if ms > math.MaxInt64-now {
		return 0, args.invalidTime()
	}
	if ms > store.MaxKeyTTL.Milliseconds() {
		return 0, ownRefusal{args.invalidTime() + ": the limit is 100 years"}
	}
	return time.Duration(max(ms, 0)) * time.Millisecond, nil
}

// positiveTimeLeft is timeLeft for the commands whose number must be above 0.
func (args arguments) positiveTimeLeft(i int, unit string, clock func() time.Time) (time.Duration, error) {
	if n, err := args.integer(i); err == nil && n <= 0 {
		return 0, args.invalidTime()
	}
	return args.timeLeft(i, unit, clock)
}

func (args arguments) invalidTime() refusal {
	return refusal("ERR invalid expire time in '" + args.name() + "' command")
}

func wrongArity(name string) error {
	return refusal("ERR wrong number of arguments for '" + name + "' command")
}

// checkFlush checks the arguments of FLUSHDB or SCRIPT FLUSH from a position on.
func (args arguments) checkFlush(from int) bool {
	return len(args) == from || len(args) == from+1 && (args.word(from) == "SYNC" || args.word(from) == "ASYNC")
}
