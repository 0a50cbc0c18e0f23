package lab_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

var page = filepath.Join("..", "..", "docs", "experiments.md")

const (
	tableBegins = "<!-- functions: go test ./jepsen-lite/lab -run Page -rewrite -->\n"
	tableEnds   = "<!-- end -->\n"
)

// The table of functions in docs/experiments.md matches the schema.
func TestPageHasEveryFunction(t *testing.T) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, ok := bytes.Cut(text, []byte(tableBegins))
	_, tail, ended := bytes.Cut(rest, []byte(tableEnds))
	if !ok || !ended {
		t.Fatalf("%s has no table", page)
	}
	want := slices.Concat(head, []byte(tableBegins), []byte(functionTable(t)), []byte(tableEnds), tail)
	if *rewrite {
		if err := os.WriteFile(page, want, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(text, want) {
		t.Errorf("the functions of %s are not those of the program: go test ./jepsen-lite/lab -run Page -rewrite", page)
	}
}

func functionTable(t *testing.T) string {
	t.Helper()
	var schema struct {
		Defs struct {
			Provider struct {
				AnyOf []struct {
					Description string
					Properties  struct {
						Func      struct{ Const string }
						Arguments json.RawMessage
					}
				} `json:"anyOf"`
			}
		} `json:"$defs"`
	}
	b, err := json.Marshal(lab.Schema())
	if err == nil {
		err = json.Unmarshal(b, &schema)
	}
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	meanings := map[string][]string{} // the functions for each argument with its description
	out.WriteString("\n| function | what it does | arguments; **required** ones in bold |\n|---|---|---|\n")
	for _, p := range schema.Defs.Provider.AnyOf {
		if p.Properties.Func.Const == "" {
			continue
		}
		var takes struct {
			Properties map[string]struct{ Description string }
			Required   []string
		}
		if err := json.Unmarshal(p.Properties.Arguments, &takes); err != nil {
			t.Fatal(err)
		}
		args, must := slices.Collect(maps.Keys(takes.Properties)), takes.Required
		sort.Slice(args, func(i, j int) bool {
			a, b := slices.Contains(must, args[i]), slices.Contains(must, args[j])
			return a && !b || a == b && args[i] < args[j]
		})
		for i, name := range args {
			args[i] = "`" + name + "`"
			meaning := args[i] + " | " + strings.ReplaceAll(takes.Properties[name].Description, "|", `\|`)
			meanings[meaning] = append(meanings[meaning], "`"+p.Properties.Func.Const+"`")
			if slices.Contains(must, name) {
				args[i] = "**" + args[i] + "**"
			}
		}
		says, _, _ := strings.Cut(p.Description, " Returns those of the following fields")
		fmt.Fprintf(&out, "| `%s` | %s | %s |\n", p.Properties.Func.Const, says, strings.Join(args, " "))
	}
	out.WriteString("\n| argument | value |\n|---|---|\n")
	rows := slices.Sorted(maps.Keys(meanings))
	for _, row := range rows {
		name, meaning, _ := strings.Cut(row, " | ")
		if slices.ContainsFunc(rows, func(other string) bool { return other != row && strings.HasPrefix(other, name) }) {
			name += " of " + strings.Join(meanings[row], " ")
		}
		fmt.Fprintf(&out, "| %s | %s |\n", name, meaning)
	}
	return out.String() + "\n"
}
