package history

// Skipped counts the lines of a file that were not checked for one reason.
type Skipped struct {
	Reason string `json:"reason"` // such as "operations of the nemesis"
	Lines  int    `json:"lines"`
	First  int    `json:"first_line"` // from 1
}
