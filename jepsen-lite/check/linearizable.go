package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/internal/linearize"
)

// keyVerdict is the combined result of all stages for one cp key.
type keyVerdict struct {
	verdict       Verdict
	stage         string     // the stages that decided
	found         *violation // in the values, with Fail; in the checker itself, with Invalid
	revisionError *violation // an error in the revisions, whether the values are right or not
}

// decision is the result of one stage. A stage that cannot decide returns none.
type decision struct {
	stage string
	legal bool
	found *violation
}

// judgeKey returns the verdict on a key. The first call judges all keys, because they share the
// timeout.
func (r *record) judgeKey(k ref) keyVerdict {
	if _, known := r.keyVerdicts[k]; !known {
		keys := slices.DeleteFunc(r.strongKeys(), func(other ref) bool {
			_, known := r.keyVerdicts[other]
			return known || r.opaque(other) || len(r.unsupported[other.keyspace]) > 0
		})
		if !slices.Contains(keys, k) {
			keys = append(keys, k)
		}
		r.judgeKeys(keys)
	}
	return r.keyVerdicts[k]
}

// strongKeys returns the keys with an operation that must be linearizable.
func (r *record) strongKeys() []ref {
	return slices.DeleteFunc(slices.Concat(r.sortedKeys, r.actKeys), func(k ref) bool {
		return !r.rich[k.keyspace] && !slices.ContainsFunc(r.keys[k], strong)
	})
}

// keyStages has the results of the stages for one key so far.
type keyStages struct {
	decisions     []decision
	revisionError *violation
	audited       bool // the outcome audit has decided, which porcupine cannot confirm
}

// judgeKeys stores the verdicts on the keys in keyVerdicts. It decides all keys first. Confirmations
// and the shrinking of evidence come last, and get at most a tenth of the timeout.
func (r *record) judgeKeys(keys []ref) {
	end := time.Now().Add(r.search.timeout)
	stages := make([]keyStages, len(keys))
	linearize.Schedule(len(keys), r.search.timeout, func(i int, deadline time.Time) linearize.Verdict {
		acts, s := r.actsOf(keys[i]), &stages[i]
		if deadline.IsZero() {
			*s = r.linearStages(keys[i], acts)
		}
		if len(s.decisions) == 0 {
			s.decisions = decideByEngine(acts, deadline)
		}
		return s.verdict()
	})
	spare := searcher{timeout: min(r.search.timeout/10, time.Until(end)), check: r.search.check}
	end = time.Now().Add(spare.timeout)
	if i := slices.IndexFunc(stages, func(s keyStages) bool { return s.verdict() == linearize.NotLinearizable }); i >= 0 {
		stages[i].shrinkEvidence(r.actsOf(keys[i]), spare.timeout/2)
	}
	for i, s := range stages {
		if spare.timeout = time.Until(end) / 2; spare.timeout > 0 && len(s.decisions) > 0 && !s.audited {
			s.decisions = append(s.decisions, spare.confirm(r.actsOf(keys[i]))...)
		}
		out := combine(s.decisions, s.revisionError)
		if out.verdict != Fail {
			out.revisionError = s.revisionError
		}
		r.keyVerdicts[keys[i]] = out
	}
}

// verdict returns the verdict of the first stage that has decided.
func (s keyStages) verdict() linearize.Verdict {
	switch {
	case len(s.decisions) == 0:
		return linearize.Undecided
	case s.decisions[0].legal:
		return linearize.Linearizable
	}
	return linearize.NotLinearizable
}

// linearStages runs the stages that need no search. They need values that identify their writes.
func (r *record) linearStages(k ref, acts []act) (s keyStages) {
	if hasIncr(acts) {
		return s
	}
	for i := range acts {
		if v := r.readFailedWrite(&acts[i]); v != nil {
			return keyStages{decisions: []decision{{"outcome audit", false, v}}, audited: true}
		}
	}
	if _, ambiguous := r.ambiguous[k]; ambiguous || !oneWriterEach(acts) {
		return s
	}
	pruned := prune(acts)
	proof := witness(pruned)
	if s.revisionError = proof.wrong; proof.proved {
		s.decisions = append(s.decisions, decision{"witness", true, nil})
	}
	if v := precheck(pruned); v != nil {
		s.decisions = append(s.decisions, decision{"pre-check", false, v})
	}
	return s
}

// actsOf returns the acts on a key that must be linearizable.
func (r *record) actsOf(k ref) []act {
	if r.rich[k.keyspace] {
		return r.acts[k]
	}
	return registerOf(r.keys[k])
}

// combine combines the results of the stages. It returns Invalid if they differ.
func combine(ds []decision, wrong *violation) keyVerdict {
	if len(ds) == 0 {
		return keyVerdict{verdict: Unknown, stage: "none", found: wrong}
	}
	out := keyVerdict{verdict: Pass}
	var names []string
	for _, d := range ds {
		names = append(names, d.stage)
		if d.legal != ds[0].legal {
			v := violationf(nil, "our own stages disagree: %s says linearizable %t, %s says %t", ds[0].stage, ds[0].legal, d.stage, d.legal)
			for _, e := range ds {
				if e.found != nil {
					v.ops = e.found.ops
				}
			}
			return keyVerdict{verdict: Invalid, stage: ds[0].stage + " against " + d.stage, found: v}
		}
		if !d.legal {
			out.verdict = Fail
			if out.found == nil {
				out.found = d.found
			}
		}
	}
	out.stage = strings.Join(names, " and ")
	return out
}

// linearizable checks every cp key separately. That is sufficient if each operation has one key
// (Herlihy & Wing 1990). With transactions and scans, the separate keys can only refute
// linearizability, and a proof needs the order of the whole group.
func linearizable(r *record) Result {
	var c Compared
	rulings := map[Verdict][]ref{}
	stages := map[string]int{}
	proofs := map[string]orderProof{}
	var unsupported *violation
	for _, k := range r.strongKeys() {
		if foreign := r.unsupported[k.keyspace]; len(foreign) > 0 {
			if unsupported == nil {
				unsupported = violationf(foreign[:1], "%s holds a %s, which this checker does not understand", show(k.keyspace), foreign[0].Kind)
			}
			continue
		}
		if r.opaque(k) {
			continue
		}
		out := r.judgeKey(k)
		if r.rich[k.keyspace] {
			if _, known := proofs[k.keyspace]; !known {
				proofs[k.keyspace] = r.proveOrder(k.keyspace)
			}
			out = out.withGroupOrder(proofs[k.keyspace], r.acts[k], r.multiKey[k.keyspace])
			r.keyVerdicts[k] = out
			r.compareActs(&c, r.acts[k])
		} else {
			r.compare(&c, r.keys[k], strong)
		}
		rulings[out.verdict] = append(rulings[out.verdict], k)
		stages[out.stage]++
	}
	if unsupported != nil && len(rulings[Fail]) == 0 {
		return Result{Verdict: Unknown, Sentence: unsupported.sentence, Witness: unsupported.ids()}
	}
	c.sessions = r.sessions(strong)
	return withCompared(r.summary(rulings, stages), c)
}

// withGroupOrder combines the verdict on a key with the proof of the order of its whole group.
// several means that there are operations with several keys, so that a pass of the key alone is no
// proof.
func (out keyVerdict) withGroupOrder(proof orderProof, acts []act, several bool) keyVerdict {
	switch {
	case out.verdict != Pass && (openOps(acts) > 0 || hasBlindRefusal(acts)):
		// The ledger does not replay these acts, so it neither contradicts a search nor replaces one.
	case proof.proved && out.verdict == Fail:
		out.verdict = Invalid
		out.found = violationf(out.found.ops, "our own stages disagree: the ledger shows an order, and %s says there is none: %s", out.stage, out.found.sentence)
	case proof.proved && out.verdict != Invalid:
		out.verdict, out.stage, out.found = Pass, strings.TrimSuffix("ledger and "+out.stage, " and none"), nil
	case out.verdict == Pass && several:
		out.verdict, out.stage, out.found = Unknown, "ledger", proof.wrong
	}
	out.revisionError = proof.wrong
	return out
}

func (r *record) summary(rulings map[Verdict][]ref, stages map[string]int) Result {
	for _, v := range []Verdict{Fail, Invalid, Unknown} {
		if len(rulings[v]) == 0 {
			continue
		}
		out := r.judgeKey(rulings[v][0])
		res := Result{Verdict: v, Stage: out.stage, Sentence: fmt.Sprintf("%s: no order was found within %v, and it is not certain that there is none", rulings[v][0], r.search.timeout)}
		if out.found != nil {
			res.Sentence, res.Witness = out.found.text(), out.found.ids()
		}
		if n := len(rulings[v]); n > 1 {
			res.Sentence += fmt.Sprintf(" (and %d more keys)", n-1)
		}
		res.Sentence += " [" + out.stage + "]"
		return res
	}
	var how []string
	for _, s := range slices.Sorted(maps.Keys(stages)) {
		how = append(how, fmt.Sprintf("%d by %s", stages[s], s))
	}
	return Result{Verdict: Pass, Sentence: fmt.Sprintf("%d keys, each with an order that explains all answers: %s", len(rulings[Pass]), strings.Join(how, ", ")), Stage: strings.Join(slices.Sorted(maps.Keys(stages)), ", ")}
}
