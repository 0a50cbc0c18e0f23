package mutant

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"go/format"
	"os"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write on.go and off.go from the list of bugs")

const header = `// Code generated from bugs.go by go generate. DO NOT EDIT.

//go:build %s

package mutant
`

const withBugs = `
import "os"

// Enabled reports whether this build contains planted bugs.
const Enabled = true

var name = pick(os.Getenv(variable))
`

const withoutBugs = `
// Enabled reports whether this build contains planted bugs.
const Enabled = false

const name = ""
`

// The switches are variables in a build with the tag, and constants in all others.
func TestSwitchesAreCurrent(t *testing.T) {
	on, off := fmt.Sprintf(header, "mutants")+withBugs, fmt.Sprintf(header, "!mutants")+withoutBugs
	for _, b := range Bugs {
		id := cmp.Or(b.Alias, b.Name)
		comment := fmt.Sprintf("\n// %s is a planted bug: %s.\n", id, b.Breaks)
		on += comment + fmt.Sprintf("var %s = name == %q\n", id, b.Name)
		off += comment + fmt.Sprintf("const %s = false\n", id)
	}
	for file, text := range map[string]string{"on.go": on, "off.go": off} {
		want, err := format.Source([]byte(text))
		if err == nil && *rewrite {
			err = os.WriteFile(file, want, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s does not match bugs.go (%v): run go generate ./internal/testing/mutant", file, err)
		}
	}
}

func TestNameAndAliasSelectTheSameBug(t *testing.T) {
	for _, b := range Bugs {
		for _, value := range []string{b.Name, cmp.Or(b.Alias, b.Name)} {
			if found, _ := Find(value); found != b || pick(value) != b.Name {
				t.Errorf("%s selects %+v, want %+v", value, found, b)
			}
		}
	}
	if found, ok := Find(""); ok || pick("") != "" {
		t.Errorf("the empty name selects %+v", found)
	}
}
