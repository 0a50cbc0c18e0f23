package checktest

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// Register simulates a correct register. Each operation takes effect at one instant between its call and
// its answer. Some answers are lost, and some of these operations never take effect.
type Register struct {
	Rand    *rand.Rand
	Clients int
	Lose    float64 // of the writes
	Keys    int
	Nodes   int // none if 0

	// Run sets these fields.
	CutAt, HealAt int // seqs that it has set aside for the ends of a fault, if not 0
	Seq           int // the last one
	State         []KeyState

	rev  int
	n    int
	rows []string
}

// KeyState is the state of one key.
type KeyState struct {
	Value string
	rev   int
}

type simOp struct {
	client, gen, begin int
	kind, key          string
	k                  int
	args, saw          string
	applied, lost      bool
	refused            bool
	rev, replaced      int
}

// Run returns a script with at least ops operations.
func (s *Register) Run(ops int) string {
	s.State = make([]KeyState, max(1, s.Keys))
	open := make([]*simOp, s.Clients)
	gens := make([]int, s.Clients)
	var stray []*simOp // lost, and perhaps still to take effect
	for len(s.rows) < ops {
		s.fault(ops)
		c := s.Rand.IntN(s.Clients)
		if len(stray) > 0 && s.Rand.IntN(6) == 0 {
			i := s.Rand.IntN(len(stray))
			if s.Rand.IntN(2) == 0 {
				s.apply(stray[i])
			}
			stray = append(stray[:i], stray[i+1:]...)
		}
		switch op := open[c]; {
		case op == nil:
			open[c] = s.invoke(c, gens[c])
		case op.lost:
			s.row(op, "?")
			if !op.applied {
				stray = append(stray, op)
			}
			gens[c]++ // a session of its own: the client opens a new one
			open[c] = nil
		case !op.applied:
			s.apply(op)
		default:
			s.Seq++
			s.row(op, fmt.Sprint(s.Seq))
			open[c] = nil
		}
	}
	for _, op := range open {
		if op != nil && op.kind != "get" {
			s.row(op, "?")
		}
	}
	return strings.Join(s.rows, "\n")
}

// fault reserves a seq for the begin and the end of a fault, in the middle third of the run.
func (s *Register) fault(ops int) {
	switch {
	case s.Nodes == 0:
	case s.CutAt == 0 && len(s.rows) > ops/3:
		s.Seq++
		s.CutAt = s.Seq
	case s.HealAt == 0 && len(s.rows) > 2*ops/3:
		s.Seq++
		s.HealAt = s.Seq
	}
}

func (s *Register) invoke(client, gen int) *simOp {
	s.Seq++
	s.n++
	k := s.Rand.IntN(len(s.State))
	op := &simOp{client: client, gen: gen, begin: s.Seq, k: k, key: fmt.Sprint("k", k), args: fmt.Sprint("v", s.n)}
	switch s.Rand.IntN(10) {
	case 0, 1, 2:
		op.kind = "put"
	case 3:
		op.kind = "delete"
	case 4, 5:
		op.kind = "cas"
		expect := s.State[k].Value
		if expect == "" || s.Rand.IntN(3) == 0 {
			expect = fmt.Sprint("v", 1+s.Rand.IntN(s.n))
		}
		op.args = expect + " " + op.args
	default:
		op.kind, op.args = "get", ""
	}
	op.lost = op.kind != "get" && s.Rand.Float64() < s.Lose
	return op
}

func (s *Register) apply(op *simOp) {
	op.applied = true
	now := &s.State[op.k]
	op.saw, op.rev = now.Value, now.rev
	if op.saw == "" {
		op.saw, op.rev = "nil", s.rev
	}
	expect, value, cas := strings.Cut(op.args, " ")
	if cas && expect != now.Value {
		op.refused = true
		return
	}
	if op.kind == "get" {
		return
	}
	if !cas {
		value = op.args
	}
	s.rev++
	op.rev, op.replaced = s.rev, now.rev
	*now = KeyState{value, s.rev}
	if op.kind == "delete" {
		*now = KeyState{}
	}
}

func (s *Register) row(op *simOp, end string) {
	if end == "?" {
		op.refused = false
	}
	head := fmt.Sprintf("c%d.%d %d-%s", op.client, op.gen, op.begin, end)
	tail := fmt.Sprintf("rev=%d process=%d", op.rev, op.client)
	switch {
	case end == "?":
		tail = ""
	case op.kind == "get":
		tail = op.saw + " " + tail
	case op.refused:
		op.kind, tail = "cas!", "saw "+op.saw+" "+tail
	default:
		tail += fmt.Sprintf(" replaced=%d", op.replaced)
	}
	if s.Nodes > 0 {
		tail += fmt.Sprintf(" node=n%d", 1+op.client%s.Nodes)
	}
	s.rows = append(s.rows, fmt.Sprintf("%s %s %s %s %s", head, op.kind, op.key, op.args, tail))
}

// CorruptRead replaces the result of one read by another value.
func CorruptRead(r *rand.Rand, text string) string {
	rows := strings.Split(text, "\n")
	for range 20 {
		i := r.IntN(len(rows))
		f := strings.Fields(rows[i])
		if f[2] != "get" {
			continue
		}
		j := r.IntN(len(rows))
		g := strings.Fields(rows[j])
		if g[2] == "put" || g[2] == "cas" {
			f[4] = g[4]
			if g[2] == "cas" {
				f[4] = g[5]
			}
			f[5] = "rev=0"
			rows[i] = strings.Join(f, " ")
			break
		}
	}
	return strings.Join(rows, "\n")
}

// Bare removes all revisions.
func Bare(text string) string {
	rows := strings.Split(text, "\n")
	for i, row := range rows {
		var keep []string
		for _, f := range strings.Fields(row) {
			if !strings.HasPrefix(f, "rev=") && !strings.HasPrefix(f, "replaced=") {
				keep = append(keep, f)
			}
		}
		rows[i] = strings.Join(keep, " ")
	}
	return strings.Join(rows, "\n")
}
