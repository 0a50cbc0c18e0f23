package inside

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/dialkv/dialkv/internal/text/format"
)

// maxCell is how many bytes of a key or a value a cell of a table shows.
const maxCell = 12

// Table returns the replicas of a key as a table of plain text, and a sentence that explains it. The key is
// without its keyspace.
func Table(key string, replicas []Replica) (table, legend string) {
	var rows [][]string
	if slices.ContainsFunc(replicas, func(r Replica) bool { return r.Mode == "cp" }) {
		rows, legend = logRows(key, replicas), "The last entries of each log. t2 is term 2. An entry is in brackets until its node knows that it is committed."
	} else {
		rows, legend = vectorRows(replicas), "The version vector counts the writes that a replica has from each node. A dot names one write: n1:2 is the second write at n1."
	}
	var out strings.Builder
	format.Table(&out, rows)
	for _, r := range replicas {
		if r.Problem != "" {
			fmt.Fprintf(&out, "%s %s\n", r.Node, r.Problem)
		}
	}
	return out.String(), legend
}

// logRows returns a header and two rows for each replica. Entries with the same index are in the same column.
func logRows(key string, replicas []Replica) [][]string {
	var indexes []uint64
	for _, r := range replicas {
		for _, e := range r.Log {
			indexes = append(indexes, e.Index)
		}
	}
	slices.Sort(indexes)
	indexes = slices.Compact(indexes)
	indexes = indexes[max(0, len(indexes)-MaxEntries):]

	rows := [][]string{{"", "entry"}}
	for _, index := range indexes {
		rows[0] = append(rows[0], strconv.FormatUint(index, 10))
	}
	for _, r := range replicas {
		if r.Problem != "" {
			continue
		}
		upper, lower := []string{r.Node, r.roleName()}, []string{"", fmt.Sprint("term ", r.Term)}
		for _, index := range indexes {
			command, operands := "-", ""
			if i := slices.IndexFunc(r.Log, func(e Entry) bool { return e.Index == index }); i >= 0 {
				command, operands = r.Log[i].cells(key)
			}
			upper, lower = append(upper, command), append(lower, operands)
		}
		if n := len(r.Log); n > 0 && r.Log[n-1].Index < indexes[0] {
			lower[2] = fmt.Sprint("ends at ", r.Log[n-1].Index)
		}
		rows = append(rows, upper, lower)
	}
	return rows
}

func (r Replica) roleName() string {
	if r.PreVote {
		return "pre-candidate"
	}
	return r.Role
}

// cells returns the two lines of an entry in a table. They name the key only if it is not the given one.
func (e Entry) cells(key string) (command, operands string) {
	command, operands = fmt.Sprintf("t%d %s", e.Term, e.Op), cell(e.Value)
	if e.More > 0 {
		command += fmt.Sprint(" +", e.More)
	}
	if e.Key != "" && e.Key != Shorten(key) {
		operands = strings.TrimSuffix(cell(e.Key)+"="+operands, "=")
	}
	if !e.Committed {
		command = "[" + command + "]"
	}
	return command, operands
}

// FormatVector returns a version vector as {n1: 1, n2: 0}, with an entry for each key of actors.
func FormatVector(vector, actors map[string]uint64) string {
	var counts []string
	for _, actor := range slices.Sorted(maps.Keys(actors)) {
		counts = append(counts, fmt.Sprintf("%s: %d", actor, vector[actor]))
	}
	return "{" + strings.Join(counts, ", ") + "}"
}

// vectorRows returns a header and a row for each replica. All vectors have the same actors in the same order.
func vectorRows(replicas []Replica) [][]string {
	actors := map[string]uint64{}
	for _, r := range replicas {
		if maps.Copy(actors, r.Vector); r.Actor != "" {
			actors[r.Actor] = 0
		}
	}
	rows := [][]string{{"", "version vector", "values with their dots"}}
	for _, r := range replicas {
		if r.Problem != "" {
			continue
		}
		var values []string
		for _, s := range r.Siblings {
			values = append(values, fmt.Sprintf("“%s” %s", cell(s.Value), s.Dot))
		}
		if r.MoreSiblings > 0 {
			values = append(values, fmt.Sprint(r.MoreSiblings, " more"))
		}
		rows = append(rows, []string{r.Node, FormatVector(r.Vector, actors), cmp.Or(strings.Join(values, ", "), "no value")})
	}
	return rows
}

// Summary describes the replicas in one line.
func Summary(replicas []Replica) string {
	var parts []string
	for _, r := range replicas {
		switch {
		case r.Problem != "":
			parts = append(parts, r.Node+" "+r.Problem)
		case r.Mode == "cp":
			last := r.Commit
			for _, e := range r.Log {
				last = e.Index
			}
			parts = append(parts, fmt.Sprintf("%s is %s in term %d, with entries up to %d, committed up to %d", r.Node, r.roleName(), r.Term, last, r.Commit))
		default:
			row := vectorRows([]Replica{r})[1]
			parts = append(parts, fmt.Sprintf("%s has %s and %s", r.Node, row[1], row[2]))
		}
	}
	return strings.Join(parts, "; ")
}

// cell returns the beginning of a key or a value, without the characters that would break a table.
func cell(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, format.Shorten(text, maxCell))
}
