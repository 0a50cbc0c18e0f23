package history

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
)

// Order says which operations a history puts in order.
type Order string

const (
	// RealTime means that Seq orders the events of all clients. The empty Order means the same.
	RealTime Order = "real-time"
	// SessionOrder means that Seq orders only the events of each session.
	SessionOrder Order = "session"
)

// noSeq is the Seq of an event whose line has none.
const noSeq = -1

// checkSeq checks that a line has a seq if and only if the first one has. If no order was given, the
// first line decides: a seq means RealTime, and none means SessionOrder.
func (b *builder) checkSeq(seq int64) error {
	switch h := b.h; {
	case len(h.entries) > 0 && (h.entries[0].seq == noSeq) != (seq == noSeq):
		return errors.New("seq must be on all lines or on none")
	case h.Order == "" && seq == noSeq:
		h.Order = SessionOrder
	case h.Order == "":
		h.Order = RealTime
	}
	return nil
}

// sortEntries sorts the entries by seq, and those without a seq of their own by line. Then it numbers
// them again if several had the same seq or none.
func (h *History) sortEntries() error {
	slices.SortFunc(h.entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.seq, b.seq), cmp.Compare(a.line, b.line)) })
	renumber := false
	for i, e := range h.entries {
		twice := i > 0 && h.entries[i-1].seq == e.seq
		if twice && e.seq != noSeq && h.Order != SessionOrder {
			return lineError(int(e.line), "seq %d is on line %d already; if only the order within each session is known, use --order session", e.seq, h.entries[i-1].line)
		}
		renumber = renumber || twice || e.seq == noSeq
		h.lastSeq = e.seq
	}
	if renumber {
		for i := range h.entries {
			h.entries[i].seq = int64(i + 1)
		}
	}
	return nil
}

// namesProcess reports whether the line of a call has the field process.
func namesProcess(c *Call, line []byte) bool {
	var has struct {
		Process *int `json:"process"`
	}
	return c.Process != 0 || json.Unmarshal(line, &has) == nil && has.Process != nil
}

// nameSessions names the session of each operation after its process, if no operation has a session.
func (b *builder) nameSessions() {
	ops := b.h.Ops
	for i := range ops {
		if ops[i].Session != "" {
			return
		}
	}
	for i := range ops {
		if b.hasProcess[i] {
			ops[i].Session = strconv.Itoa(ops[i].Process)
		}
	}
}
