package redis

import (
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// expireStep returns the step that gives a key a TTL, or deletes it if no time is left.
func expireStep(key string, ttl time.Duration) store.Step {
	if ttl == 0 {
		return client.DeleteStep(key)
	}
	return client.SetTTLStep(key, ttl)
}

// expireIf are the conditions of EXPIRE.
type expireIf struct{ nx, xx, gt, lt bool }

func (args arguments) expireIf() (c expireIf, err error) {
	for i := 3; i < len(args); i++ {
		switch args.word(i) {
		case "NX":
			c.nx = true
		case "XX":
			c.xx = true
		case "GT":
			c.gt = true
		case "LT":
			c.lt = true
		default:
			return c, refusal("ERR Unsupported option " + clip(args[i]))
		}
	}
	switch {
	case c.nx && (c.xx || c.gt || c.lt):
		return c, refusal("ERR NX and XX, GT or LT options at the same time are not compatible")
	case c.gt && c.lt:
		return c, refusal("ERR GT and LT options at the same time are not compatible")
	}
	return c, nil
}

// allows reports whether a key with the TTL old may get the TTL next. An old TTL of 0 is infinite.
func (c expireIf) allows(old, next time.Duration) bool {
	if old == 0 {
		return !c.xx && !c.gt
	}
	return !c.nx && (!c.gt || next > old) && (!c.lt || next < old)
}

func (op *operation) expireWay() (way, error) {
	conditions, err := op.args.expireIf()
	if err != nil || conditions == (expireIf{}) {
		return oneStep, err
	}
	_, err = op.args.timeLeft(2, unitOf(op.name), op.server.cfg.Clock)
	return readsFirst, err
}

// expire is EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT.
func (op *operation) expire() error {
	conditions, err := op.args.expireIf()
	if err != nil {
		return err
	}
	ttl, err := op.args.timeLeft(2, unitOf(op.name), op.server.cfg.Clock)
	if err != nil {
		return err
	}
	if conditions != (expireIf{}) {
		key, err := op.tx.Stat(op.args.key())
		if err != nil || !conditions.allows(key.TTL, ttl) {
			op.out.integer(0)
			return err
		}
	}
	r, err := op.tx.Do(expireStep(op.args.key(), ttl))
	op.out.integer(oneIf(r.Found))
	return err
}

func (op *operation) persist() error {
	r, err := op.tx.Do(client.RemoveTTLStep(op.args.key()))
	op.out.integer(oneIf(r.Replaced != 0))
	return err
}

// ttl is TTL and PTTL in a transaction.
func (op *operation) ttl() error {
	r, err := op.tx.Do(client.GetStep(op.args.key()))
	op.answerTTL(r.Found, r.Remaining)
	return err
}

// ttlAlone is TTL and PTTL, also for keys with several values.
func (k *call) ttlAlone() error {
	item, err := k.read(k.args.key())
	k.answerTTL(item.Found, item.TTL())
	return err
}

func (op *operation) answerTTL(found bool, left time.Duration) {
	const absent, none = -2, -1
	switch {
	case !found:
		op.out.integer(absent)
	case left == 0:
		op.out.integer(none)
	case op.name[0] == 'p':
		op.out.integer(left.Milliseconds())
	default:
		op.out.integer(int64(left.Round(time.Second) / time.Second))
	}
}
