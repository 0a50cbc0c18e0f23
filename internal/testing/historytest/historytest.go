// Package historytest generates the histories of a correct store.
package historytest

import (
	"fmt"
	"io"
	"math/rand/v2"
)

// listStore generates and executes transactions with the defaults of Elle: 10 lists are in use at a
// time, and each is retired after 32 appends.
type listStore struct {
	rng     *rand.Rand
	lists   [10]storedList
	retired int
}

type storedList struct {
	key, length int
	text        []byte // the elements, each after a space
}

// execute returns the steps of a new transaction, as requested and as answered.
func (s *listStore) execute() (request, answer string) {
	var in, out []byte
	for range 1 + s.rng.IntN(4) {
		l := &s.lists[s.rng.IntN(len(s.lists))]
		if l.length == 32 || l.key == 0 {
			s.retired++
			*l = storedList{key: s.retired}
		}
		if s.rng.IntN(2) == 0 {
			in = fmt.Appendf(in, " [:r %d nil]", l.key)
			out = fmt.Appendf(out, " [:r %d [%s]]", l.key, l.text[min(1, len(l.text)):])
			continue
		}
		l.length++
		l.text = fmt.Appendf(l.text, " %d", l.length)
		step := fmt.Sprintf(" [:append %d %d]", l.key, l.length)
		in, out = append(in, step...), append(out, step...)
	}
	return string(in[1:]), string(out[1:])
}

// WriteListAppend writes a strictly serializable history of n transactions by 10 concurrent clients.
func WriteListAppend(w io.Writer, n int) {
	s := listStore{rng: rand.New(rand.NewPCG(1, 2))}
	var answers [10]string
	for index := 0; index < 2*n; {
		process := s.rng.IntN(len(answers))
		kind, steps := ":ok", answers[process]
		answers[process] = ""
		if steps == "" {
			kind = ":invoke"
			steps, answers[process] = s.execute()
		}
		fmt.Fprintf(w, "{:index %d, :time %d, :type %s, :process %d, :f :txn, :value [%s]}\n", index, int64(index)*123_457, kind, process, steps)
		index++
	}
}

// RegisterLoad describes reads and writes of unique values.
type RegisterLoad struct {
	Ops, Clients, Keys int
	EDN                bool // for one key only; otherwise the history is in JSON lines without revisions
}

// registerCall is a read or a write. The value of a write is its id, and 0 stands for no value.
type registerCall struct {
	id, client, key, value int
	write                  bool
}

// WriteRegisters writes a linearizable history in which each operation takes effect at its answer.
func WriteRegisters(w io.Writer, l RegisterLoad) {
	rng, pending, values := rand.New(rand.NewPCG(7, 7)), make([]*registerCall, l.Clients), make([]int, l.Keys)
	writeLine := map[bool]func(*registerCall, io.Writer, int, bool){true: (*registerCall).writeEDN, false: (*registerCall).writeJSON}[l.EDN]
	for seq, called := 1, 0; seq <= 2*l.Ops; {
		client := rng.IntN(l.Clients)
		switch c := pending[client]; {
		case c != nil:
			if c.write {
				values[c.key] = c.id
			}
			c.value, pending[client] = values[c.key], nil
			writeLine(c, w, seq, true)
		case called < l.Ops:
			called++
			pending[client] = &registerCall{id: called, client: client, key: rng.IntN(l.Keys), write: rng.IntN(2) == 0}
			writeLine(pending[client], w, seq, false)
		default:
			continue
		}
		seq++
	}
}

func (c *registerCall) writeEDN(w io.Writer, seq int, answer bool) {
	kind, f, value := ":invoke", ":read", "nil"
	if answer {
		kind = ":ok"
	}
	if c.write {
		f, value = ":write", fmt.Sprint(c.id)
	} else if c.value > 0 {
		value = fmt.Sprint(c.value)
	}
	fmt.Fprintf(w, "{:index %d, :time %[1]d000, :type %s, :process %d, :f %s, :value %s}\n", seq, kind, c.client, f, value)
}

func (c *registerCall) writeJSON(w io.Writer, seq int, answer bool) {
	fields := fmt.Sprintf(`"type":"invoke","process":%d,"session":"s%[1]d","keyspace":"main","mode":"cp","key":"k%d"`, c.client, c.key)
	switch {
	case !answer && c.write:
		fields += fmt.Sprintf(`,"op":"put","value":"v%d"`, c.id)
	case !answer:
		fields += `,"op":"get"`
	case c.write:
		fields = `"type":"complete","outcome":"ok"`
	case c.value == 0:
		fields = `"type":"complete","outcome":"ok","found":false`
	default:
		fields = fmt.Sprintf(`"type":"complete","outcome":"ok","found":true,"value":"v%d"`, c.value)
	}
	fmt.Fprintf(w, `{"seq":%d,"t_ns":%[1]d000,"op_id":%d,%s}`+"\n", seq, c.id, fields)
}
