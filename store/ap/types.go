package ap

import (
	"fmt"
	"math/big"
	"slices"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// maxCounting limits the siblings of a counter to which a coordinator adds another one. Each start
// of a node that has incremented the counter since its last delete has one sibling.
const maxCounting = 4096

// suits returns an error if the conflict policy does not support the command.
func suits(p store.Policy, c store.Command) error {
	unsupported := func(msg, try string) error {
		return &store.Error{Code: store.Unsupported, Msg: msg, Try: try}
	}
	switch {
	case c.Op == store.Increment && p != store.Counter:
		return unsupported("a keyspace with the policy "+p.String()+" has no increments", "a keyspace with --conflict counter, or a cp keyspace")
	case c.Op == store.Put && p == store.Counter:
		return unsupported("a counter is not put: a put would undo increments that nobody has seen", "an increment, also a negative one; or a delete, then an increment")
	case c.Field != "" && !p.Fields():
		return unsupported("a keyspace with the policy "+p.String()+" has no members or fields", "a keyspace with --conflict set or --conflict map")
	case c.Op == store.Put && c.Field == "" && p == store.Set:
		return unsupported("a set has no value of its own", "kvctl set add: put a member")
	case c.Op == store.Put && c.Field == "" && p == store.Map:
		return unsupported("a map has no value of its own", "kvctl map put: put a field")
	case c.Blind && (p.Fields() || p == store.Counter):
		return unsupported("a keyspace with the policy "+p.String()+" has no blind writes: nothing in it is overwritten unseen", "the write without it")
	case p == store.Set && len(c.Value) > 0:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a member of a set has no value, and %d bytes are given", len(c.Value)), Try: "a keyspace with --conflict map"}
	}
	return nil
}

// decide returns the change that w makes to its key, given the key's siblings, or an error if the
// write is refused. The applier calls it.
func (a *applier) decide(w *localWrite, siblings []causal.Sibling) (causal.Write, executed, error) {
	if a.cfg.Policy == store.Counter {
		return a.count(w, siblings)
	}
	own := siblings
	if w.cmd.Field != "" {
		own = slices.DeleteFunc(slices.Clone(siblings), func(s causal.Sibling) bool { return s.Field != w.cmd.Field })
	}
	did := executed{found: len(own) > 0}
	supersedes, err := a.superseded(w, own)
	if err == nil && w.cmd.Op == store.Put {
		err = a.room(w, siblings, supersedes)
	}
	return causal.Write{
		Supersedes: supersedes,
		Delete:     w.cmd.Op == store.Delete,
		Field:      w.cmd.Field,
		Value:      w.cmd.Value,
	}, did, err
}

// room returns an error if a put would leave too many values under the key.
func (a *applier) room(w *localWrite, siblings []causal.Sibling, supersedes []causal.Dot) error {
	if !a.cfg.Policy.Fields() {
		if len(siblings)-len(supersedes) < maxSiblings {
			return nil
		}
		return &store.Error{
			Code: store.TooManySiblings,
			Msg:  fmt.Sprintf("the key has %d concurrent values, the limit is %d", len(siblings), maxSiblings),
			Try:  "read the key, merge, and put with the context of that read",
		}
	}
	count, size := 1, len(w.cmd.Field)+len(w.cmd.Value)
	for _, s := range siblings {
		if !slices.Contains(supersedes, s.Dot) {
			count, size = count+1, size+len(s.Field)+len(s.Value)
		}
	}
	if count <= store.MaxFields && size <= store.MaxValue {
		return nil
	}
	return &store.Error{
		Code: store.TooLarge,
		Msg: fmt.Sprintf("the %v would have %d members or fields of %d bytes, the limits are %d and %d",
			a.cfg.Policy, count, size, store.MaxFields, store.MaxValue),
		Try: "several keys, or a key for each and a scan of their prefix",
	}
}

// count decides the effect of a write to a counter. The context of a write only delays it. A delete
// removes everything that this replica has applied, because a part of a sum cannot be removed.
func (a *applier) count(w *localWrite, siblings []causal.Sibling) (causal.Write, executed, error) {
	alive := causal.Alive(siblings)
	did := executed{found: len(alive) > 0}
	c := &causal.Count{Delta: w.cmd.Delta}
	write := causal.Write{Delete: w.cmd.Op == store.Delete, Count: c}
	if write.Delete {
		for _, s := range alive {
			write.Supersedes, c.Totals = append(write.Supersedes, s.Dot), append(c.Totals, s.Sum.Total)
		}
		return write, did, nil
	}
	write.Supersedes, c.Totals = causal.Counted(siblings, a.state.own)
	if len(write.Supersedes) == 0 && len(siblings) >= maxCounting {
		return write, did, &store.Error{
			Code: store.TooManySiblings,
			Msg:  fmt.Sprintf("%d starts of nodes have counted under this key, the limit is %d", len(siblings), maxCounting),
			Try:  "a delete of the key, and an increment by what it was",
		}
	}
	total := big.NewInt(c.Delta)
	if len(c.Totals) > 0 {
		total.Add(total, big.NewInt(c.Totals[0]))
	}
	sum := causal.Total(alive)
	sum.Add(sum, big.NewInt(c.Delta))
	if !sum.IsInt64() || !total.IsInt64() {
		return write, did, &store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("%s and %d add up to more than 64 bits hold", causal.Total(alive), c.Delta),
			Try:  "a smaller delta, or a delete first",
		}
	}
	did.value = []byte(sum.String())
	return write, did, nil
}

// fits reports whether siblings from a peer match the keyspace's policy. A counter has at most one
// sibling per actor.
func fits(policy store.Policy, siblings []causal.Sibling) bool {
	for i, s := range siblings {
		twice := i > 0 && siblings[i-1].Dot.Actor == s.Dot.Actor
		if (s.Sum != nil) != (policy == store.Counter) || s.Sum != nil && (twice || s.Sum.Base > s.Dot.N) {
			return false
		}
	}
	return true
}

// foldAtOnce is the planted bug M36: it treats an actor's sum as one value. A delete removes it
// only at replicas that hold exactly that value.
func foldAtOnce(siblings []causal.Sibling, w *causal.Write) {
	if !mutant.M36 || w.Count == nil || !w.Delete {
		return
	}
	var left causal.Write
	left.Count = &causal.Count{}
	for i, d := range w.Supersedes {
		if slices.ContainsFunc(siblings, func(s causal.Sibling) bool { return s.Dot == d }) {
			left.Supersedes, left.Count.Totals = append(left.Supersedes, d), append(left.Count.Totals, w.Count.Totals[i])
		}
	}
	w.Supersedes, w.Count = left.Supersedes, left.Count
}

// removeByName is the planted bug M43: a remove deletes the current value of its member or field at
// each replica, and not the value that its coordinator had.
func removeByName(siblings []causal.Sibling, w *causal.Write) {
	if !mutant.M43 || !w.Delete || w.Field == "" {
		return
	}
	w.Supersedes = dotsOf(slices.DeleteFunc(slices.Clone(siblings), func(s causal.Sibling) bool { return s.Field != w.Field }))
}
