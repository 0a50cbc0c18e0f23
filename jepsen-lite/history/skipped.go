package history

// Skipped counts the lines of a file that were not checked for one reason.
type Skipped struct {
	Reason string `json:"reason"` // such as "operations of the nemesis"
	Lines  int    `json:"lines"`
	First  int    `json:"first_line"` // from 1
}

// skip counts lines that begin at the line first.
func (h *History) skip(reason string, lines, first int) {
	for i := range h.Skipped {
		if s := &h.Skipped[i]; s.Reason == reason {
			s.Lines, s.First = s.Lines+lines, min(s.First, first)
			return
		}
	}
	h.Skipped = append(h.Skipped, Skipped{Reason: reason, Lines: lines, First: first})
}
