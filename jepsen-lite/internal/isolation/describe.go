package isolation

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// found notes an anomaly, unless there is one already that the same level forbids.
func (h *history) found(l Level, name string, txns []int32, format string, args ...any) {
	if h.anomalies[l] == nil {
		h.anomalies[l] = &Anomaly{Name: name, Level: l, Sentence: fmt.Sprintf(format, args...), Transactions: h.ids(txns)}
	}
}

func (h *history) ids(txns []int32) (ids []int64) {
	for _, txn := range txns {
		ids = append(ids, h.txns[txn].ID)
	}
	return ids
}

// describeCycle returns the anomaly for a cycle that a level forbids, or nil if the cycle is empty.
func (h *history) describeCycle(c []edge, l Level) *Anomaly {
	if len(c) == 0 {
		return nil
	}
	a := &Anomaly{Name: classify(c), Level: l, Sentence: "no order explains the reads: " + h.reasons(c)}
	for _, e := range c {
		a.Transactions = append(a.Transactions, h.txns[e.from].ID)
	}
	for _, e := range c {
		if w := h.replacedInRealTime(e); w != none && l == StrictSerializable {
			a.Name = strings.TrimSuffix(a.Name, " in real time") + " in real time"
			a.Sentence += fmt.Sprintf("; T%d read the write of T%d, which had completed when T%d began", h.txns[e.from].ID, h.txns[w].ID, h.txns[e.to].ID)
		}
	}
	return a
}

// replacedInRealTime returns the writer of the version that a rw dependency has read from a register, if
// only real time shows that the version was replaced. Otherwise it returns none.
func (h *history) replacedInRealTime(e edge) int32 {
	if e.why != rw || h.keys[e.key].kind != Write {
		return none
	}
	k := h.keys[e.key]
	i := slices.IndexFunc(k.reads, func(r read) bool { return r.txn == e.from && r.version != none })
	if i < 0 || slices.ContainsFunc(k.reads, func(r read) bool { return r.txn == e.to && r.version == k.reads[i].version }) {
		return none
	}
	if w := k.writes[k.reads[i].version].txn; h.succeeded(w) && h.end(w) < h.txns[e.to].Begin {
		return w
	}
	return none
}

// classify returns the name of a cycle.
func classify(c []edge) (name string) {
	var all dependency
	replaced, apart := 0, true
	for i, e := range c {
		all |= e.why
		if e.why == rw {
			replaced++
			apart = apart && c[(i+1)%len(c)].why != rw
		}
	}
	switch {
	case all&(wr|rw) == 0:
		name = "G0 (dirty write)"
	case replaced == 0:
		name = "G1c (circular information flow)"
	case replaced == 1:
		name = "G-single (read skew)"
	case apart:
		name = "G-nonadjacent (long fork)"
	case len(c) == 2:
		name = "G2 (write skew)"
	default:
		name = "G2 (anti-dependency cycle)"
	}
	switch {
	case all&rt != 0:
		return name + " in real time"
	case all&so != 0:
		return name + " in session order"
	}
	return name
}

// reasons says why each transaction of a cycle comes before the next.
func (h *history) reasons(c []edge) string {
	var reasons []string
	for _, e := range c {
		reasons = append(reasons, h.reason(e))
	}
	return strings.Join(reasons, ", and ")
}

// reason says why the first transaction of a dependency comes before the second.
func (h *history) reason(e edge) string {
	from, to := h.txns[e.from].ID, h.txns[e.to].ID
	switch e.why {
	case rt:
		return fmt.Sprintf("T%d had completed when T%d began", from, to)
	case so:
		return fmt.Sprintf("T%d came before T%d in session %s", from, to, Show(h.txns[e.from].Session))
	}
	k := h.keys[e.key]
	name := showKey(k.name)
	switch e.why {
	case ww:
		return fmt.Sprintf("T%d wrote %s to %s before T%d wrote %s", from, Show(h.written(e.from, k)[0]), name, to, Show(h.written(e.to, k)[0]))
	case wr:
		seen, value := h.readAndWrite(k, e.to, e.from, true)
		return fmt.Sprintf("T%d wrote %s to %s before T%d read %s", from, Show(value), name, to, k.show(seen))
	}
	seen, value := h.readAndWrite(k, e.from, e.to, false)
	return fmt.Sprintf("T%d read %s of %s before T%d wrote %s", from, k.show(seen), name, to, Show(value))
}

// written returns the values that a transaction wrote to a key.
func (h *history) written(txn int32, k *key) (values []string) {
	for _, op := range h.txns[txn].Ops {
		if op.Kind != Read && op.Key == k.name {
			values = append(values, op.Value)
		}
	}
	return values
}

// readAndWrite returns the first result of the reader for a key, and a value of the writer, such that the
// result has the value if visible is true, and lacks it otherwise.
func (h *history) readAndWrite(k *key, reader, writer int32, visible bool) (seen []string, value string) {
	values := h.written(writer, k)
	for _, op := range h.txns[reader].Ops {
		if op.Kind != Read || op.Key != k.name {
			continue
		}
		for _, value := range values {
			if slices.Contains(op.Seen, value) == visible {
				return op.Seen, value
			}
		}
	}
	return nil, values[0]
}

// show formats what was read under the key. Of a long list it shows the end.
func (k *key) show(seen []string) string {
	const most = 8
	switch {
	case len(seen) == 0:
		return "nothing"
	case k.kind == Write && len(seen) == 1:
		return Show(seen[0])
	}
	var out []string
	if len(seen) > most {
		out, seen = []string{"…"}, seen[len(seen)-most:]
	}
	for _, v := range seen {
		out = append(out, Show(v))
	}
	return "[" + strings.Join(out, " ") + "]"
}

// showKey formats a key. It marks a number as a key, because values are usually numbers too.
func showKey(name string) string {
	if _, err := strconv.Atoi(name); err == nil {
		return "key " + name
	}
	return Show(name)
}

// Show formats a key or a value on one line, and shortens long ones.
func Show(s string) string {
	const most = 40
	if r := []rune(s); len(r) > most {
		s = string(r[:most]) + "…"
	}
	if s == "" || strings.ContainsFunc(s, func(r rune) bool { return r == ' ' || !strconv.IsPrint(r) }) {
		return strconv.Quote(s)
	}
	return s
}
