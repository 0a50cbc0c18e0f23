package jepsen

import (
	"cmp"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"sort"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// readsScalars reports whether a read returned a single value, as from a counter, and not a collection.
func (h *History) readsScalars() bool {
	return h.any(func(op *operation) bool {
		return op.isRead() && op.outcome == store.OK && op.result.kind == scalar && !op.result.isNil()
	})
}

// maxDigits limits the integers of a counter, because parsing takes quadratic time.
const maxDigits = 100

// parseInteger returns the value of a decimal integer. Counters use big integers, so sums never overflow.
func parseInteger(text string) (*big.Int, bool) {
	if len(text) > maxDigits {
		return nil, false
	}
	return new(big.Int).SetString(text, 10)
}

// integerOf returns the value of an integer, and 0 for nil. It returns nil for any other element.
func integerOf(e element) *big.Int {
	if e.isNil() {
		return new(big.Int)
	}
	if n, ok := parseInteger(e.text); ok && e.kind == scalar {
		return n
	}
	return nil
}

// validateCounter accepts integers. A read may also return nil, which counts as 0.
func validateCounter(op *operation) error {
	switch {
	case !op.isRead() && (op.value.isNil() || integerOf(op.value) == nil):
		return fmt.Errorf("the value of an add must be an integer of at most %d digits", maxDigits)
	case !op.isRead():
		return validateAcknowledgement(op)
	case op.outcome == store.OK && integerOf(op.result) == nil:
		return fmt.Errorf("a read must return an integer of at most %d digits", maxDigits)
	}
	return validateNoArgument(op)
}

func validateCounterInit(init string) error {
	if _, ok := parseInteger(init); !ok {
		return errors.New("it must be an integer")
	}
	return nil
}

// checkCounter checks counters. Under the claim counter, each final read must return the sum of all
// acknowledged adds and any subset of those without an outcome. Other reads may be stale, but must lie
// between the least and the greatest sum of the adds that had begun.
func (h *History) checkCounter(o Options) check.Result {
	if o.Claim == linearizable {
		return searched(counter{})(h, o)
	}
	c, deadline := h.convergence(o), time.Now().Add(o.Timeout)
	initial, _ := parseInteger(counter{}.initial(o))
	res := h.checkEachKey(func(ops []*operation) check.Result {
		s := newCounterSums(ops, c, initial, deadline)
		res := c.checkFinalReads(ops, s.checkFinal)
		if res.Verdict != check.Fail {
			if bounds := s.checkBounds(ops); bounds.Verdict == check.Fail {
				return bounds
			}
		}
		return res
	})
	res.Claim = "the final reads return the sum of the acknowledged adds and of some with an unknown outcome"
	if res.Verdict == check.Pass {
		res.Sentence = "every final read returned the sum of the adds"
	}
	return res
}

// counterSums computes the values that the reads of one counter may return.
type counterSums struct {
	convergence
	initial  *big.Int
	deadline time.Time
	adds     []*operation // those that did not fail, in the order of their calls
	deltas   []*big.Int   // of adds
	answered []*operation // the acknowledged adds, in the order of their answers

	// The final reads usually agree on the adds that they must and may show, so the last sums are kept.
	sums      *subsetSums
	must, may int
}

func newCounterSums(ops []*operation, c convergence, initial *big.Int, deadline time.Time) *counterSums {
	s := &counterSums{convergence: c, initial: initial, deadline: deadline}
	for _, op := range ops {
		if !op.isRead() && op.outcome != store.Failed {
			s.adds, s.deltas = append(s.adds, op), append(s.deltas, integerOf(op.value))
		}
		if !op.isRead() && op.outcome == store.OK {
			s.answered = append(s.answered, op)
		}
	}
	slices.SortFunc(s.answered, func(a, b *operation) int { return cmp.Compare(a.ret, b.ret) })
	return s
}

// begun returns the number of adds that a read may show.
func (s *counterSums) begun(read *operation) int {
	return sort.Search(len(s.adds), func(i int) bool { return !s.mayShow(read, s.adds[i]) })
}

// checkBounds fails if a read is below the sum of all decrements or above that of all increments.
func (s *counterSums) checkBounds(ops []*operation) check.Result {
	least, most := []*big.Int{s.initial}, []*big.Int{s.initial} // by the number of adds
	for i, delta := range s.deltas {
		if delta.Sign() < 0 {
			least, most = append(least, new(big.Int).Add(least[i], delta)), append(most, most[i])
		} else {
			least, most = append(least, least[i]), append(most, new(big.Int).Add(most[i], delta))
		}
	}
	for _, op := range ops {
		if !op.isRead() || op.outcome != store.OK {
			continue
		}
		if n, value := s.begun(op), integerOf(op.result); value.Cmp(least[n]) < 0 || value.Cmp(most[n]) > 0 {
			return failure([]*operation{op}, "operation %d read %v, and the adds until then allow only %v to %v", op.id, value, least[n], most[n])
		}
	}
	return check.Result{Verdict: check.Pass}
}

// checkFinal fails if no subset of the optional adds explains a final read.
func (s *counterSums) checkFinal(read *operation) check.Result {
	value := integerOf(read.result)
	sums, err := s.sumsFor(read)
	if err != nil {
		return sumTimedOut(read, value)
	}
	if value.Cmp(sums.least) < 0 || value.Cmp(sums.most) > 0 {
		return failure([]*operation{read}, "operation %d read %v, and the sum of all adds is between %v and %v", read.id, value, sums.least, sums.most)
	}
	switch found, err := sums.contains(value, s.deadline); {
	case err != nil:
		return sumTimedOut(read, value)
	case !found:
		return failure([]*operation{read}, "operation %d read %v, which is not the sum of the acknowledged adds and any subset of the others", read.id, value)
	}
	return check.Result{Verdict: check.Pass}
}

func sumTimedOut(read *operation, value *big.Int) check.Result {
	return check.Result{
		Verdict: check.Unknown, Witness: []int64{read.id},
		Sentence: fmt.Sprintf("operation %d read %v, and the search for adds with this sum reached the timeout", read.id, value),
	}
}

// sumsFor returns the values that a final read may return. Each computation takes linear time, so after
// the first one it returns errTimeout if the deadline has passed.
func (s *counterSums) sumsFor(read *operation) (*subsetSums, error) {
	may, must := s.begun(read), sort.Search(len(s.answered), func(i int) bool { return !s.mustShow(read, s.answered[i]) })
	if s.sums != nil && s.must == must && s.may == may {
		return s.sums, nil
	}
	if s.sums != nil && time.Now().After(s.deadline) {
		return nil, errTimeout
	}
	base := new(big.Int).Set(s.initial)
	var optional []*big.Int
	for i, add := range s.adds[:may] {
		if s.mustShow(read, add) {
			base.Add(base, s.deltas[i])
		} else {
			optional = append(optional, s.deltas[i])
		}
	}
	s.sums, s.must, s.may = newSubsetSums(base, optional), must, may
	return s.sums, nil
}

// counter is the sequential specification of a counter. Its state is a decimal integer.
type counter struct{}

func (counter) initial(o Options) string {
	n, _ := parseInteger(cmp.Or(o.Init, "0"))
	return n.String()
}

func (counter) steps(op *operation, _ *History, _ Options) []step {
	s := step{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}
	switch {
	case op.isRead() && op.outcome == store.OK:
		s.seen = integerOf(op.result).String()
	case op.isRead(), op.outcome == store.Failed:
		return nil
	default:
		s.args = []string{op.value.text}
	}
	return []step{s}
}

func (counter) next(state string, s *step) (string, bool) {
	if s.f == ":read" {
		return state, s.seen == state
	}
	var sum, delta big.Int
	sum.SetString(state, 10)
	delta.SetString(s.args[0], 10)
	return sum.Add(&sum, &delta).String(), true
}
