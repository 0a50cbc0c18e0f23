package external

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// onlyPlanted lists functions that only planted bugs call, and functions that package mutant has only
// in a build with the tag.
var onlyPlanted = []string{"store/ap/internal/state.(*Applier).writeAgain", "internal/testing/mutant.pick", "internal/testing/mutant.M1", "internal/testing/mutant.name"}

// A release contains neither the name of the switch's variable nor code that only planted bugs run.
func TestReleasesHoldNoPlantedBug(t *testing.T) {
	linktest.Long(t)
	if testing.Short() {
		t.Skip("it links two programs")
	}
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "-C", root, "build", "-o", dir, "./cmd/kvctl", "./cmd/kvnode").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	variable := strings.Join([]string{"KV", "MUTANT"}, "_") // joined at run time, so that this line does not put it into the binary
	for _, program := range []string{"kvctl", "kvnode"} {
		path := filepath.Join(dir, program)
		binary, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.Contains(binary, []byte(variable)) {
			t.Errorf("%s names %s", program, variable)
		}
		symbols, err := exec.CommandContext(t.Context(), "go", "tool", "nm", path).Output()
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Contains(symbols, []byte("store/ap.(*Replica).Write")) {
			t.Fatalf("the symbols of %s lack a function of every node", program)
		}
		for _, name := range onlyPlanted {
			if bytes.Contains(symbols, []byte("dialkv/"+name+"\n")) {
				t.Errorf("%s has %s", program, name)
			}
		}
	}
}
