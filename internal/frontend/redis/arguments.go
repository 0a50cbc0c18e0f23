package redis

import (
	"math"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// arguments are the words of a command, beginning with its name. Their methods parse them, and translate them
// into the steps of a transaction. They need no connection and no keyspace.
type arguments [][]byte

func (args arguments) name() string { return strings.ToLower(string(args[0])) }

func (args arguments) key() string { return string(args[1]) }

// texts returns the arguments from a position on.
func (args arguments) texts(from int) []string {
	out := make([]string, 0, len(args)-from)
	for _, arg := range args[from:] {
		out = append(out, string(arg))
	}
	return out
}

// unitOf returns PX for a command whose name begins with p, and otherwise EX.
func unitOf(name string) string {
	if name[0] == 'p' {
		return "PX"
	}
	return "EX"
}

// delta returns by how much INCR, DECR, INCRBY or DECRBY changes the key.
func (args arguments) delta(name string) (int64, error) {
	n := int64(1)
	if len(args) > 2 {
		var err error
		if n, err = strconv.ParseInt(string(args[2]), 10, 64); err != nil {
			return 0, errNoInteger
		}
	}
	switch {
	case name[0] != 'd':
		return n, nil
	case n == math.MinInt64:
		return 0, refusal("ERR decrement would overflow")
	}
	return -n, nil
}

func (args arguments) getSteps() (part, error) {
	return part{steps: []store.Step{client.GetStep(args.key())}, answer: func(a *answer, r []store.StepResult) { a.valueOr(r[0].Found, r[0].Value) }}, nil
}

func (args arguments) strlenSteps() (part, error) {
	return part{steps: []store.Step{client.GetStep(args.key())}, answer: func(a *answer, r []store.StepResult) { a.integer(int64(len(r[0].Value))) }}, nil
}

func (args arguments) typeSteps() (part, error) {
	return part{steps: []store.Step{client.GetStep(args.key())}, answer: func(a *answer, r []store.StepResult) {
		if r[0].Found {
			a.status("string")
			return
		}
		a.status("none")
	}}, nil
}

func (args arguments) getDelSteps() (part, error) {
	p, err := args.getSteps()
	p.steps = append(p.steps, client.DeleteStep(args.key()))
	return p, err
}

func (args arguments) setSteps() (part, error) {
	o, err := parseSet(args[3:])
	if err == nil && (o.absent || o.held || o.keep) {
		err = &store.Error{Code: store.Unsupported, Msg: "a SET in a transaction takes no NX, XX and KEEPTTL", Try: "WATCH, or the SET outside"}
	}
	put := part{steps: []store.Step{client.PutStep(args.key(), args[2])}, ttl: o.ttl, answer: answerOK}
	if o.get {
		put.steps = append([]store.Step{client.GetStep(args.key())}, put.steps...)
		put.answer = func(a *answer, r []store.StepResult) { a.valueOr(r[0].Found, r[0].Value) }
	}
	return put, err
}

func (args arguments) setEXSteps() (part, error) {
	ttl, err := parseTTL(args.name(), unitOf(args.name()), args[2])
	return part{steps: []store.Step{client.PutStep(args.key(), args[3])}, ttl: ttl, answer: answerOK}, err
}

func answerOK(a *answer, _ []store.StepResult) { a.ok() }

func (args arguments) incrementSteps() (part, error) {
	delta, err := args.delta(args.name())
	return part{steps: []store.Step{client.IncrementStep(args.key(), delta)}, answer: func(a *answer, r []store.StepResult) {
		sum, _ := strconv.ParseInt(string(r[0].Value), 10, 64) // the group has made it
		a.integer(sum)
	}}, err
}

// msetSteps sets each key to the last of its values.
func (args arguments) msetSteps() (part, error) {
	if len(args)%2 == 0 {
		return part{}, refusal("ERR wrong number of arguments for 'mset' command")
	}
	p := part{answer: answerOK}
	at := make(map[string]int)
	for i := 1; i < len(args); i += 2 {
		step := client.PutStep(string(args[i]), args[i+1])
		if n, known := at[step.Key]; known {
			p.steps[n] = step
			continue
		}
		at[step.Key] = len(p.steps)
		p.steps = append(p.steps, step)
	}
	return p, nil
}

func (args arguments) mgetSteps() (part, error) {
	return args.eachKey(store.Get, func(a *answer, results []store.StepResult) {
		a.array(len(results))
		for _, r := range results {
			a.valueOr(r.Found, r.Value)
		}
	}), nil
}

func (args arguments) existsSteps() (part, error) { return args.eachKey(store.Get, answerFound), nil }
func (args arguments) delSteps() (part, error)    { return args.eachKey(store.Delete, answerFound), nil }

// eachKey returns a part with the same step for all keys.
func (args arguments) eachKey(op store.Op, answer func(*answer, []store.StepResult)) part {
	p := part{answer: answer}
	for _, key := range args.texts(1) {
		p.steps = append(p.steps, store.Step{Op: op, Key: key})
	}
	return p
}

func answerFound(a *answer, results []store.StepResult) {
	found := int64(0)
	for _, r := range results {
		found += oneIf(r.Found)
	}
	a.integer(found)
}
