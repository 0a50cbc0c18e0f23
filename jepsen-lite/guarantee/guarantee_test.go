package guarantee

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestParse(t *testing.T) {
	for name, want := range map[string]Claim{
		" Linearizable": Linearizable, "strong": Linearizable, "monotonic": MonotonicReads, "bounded:2000ms": "bounded:2s",
		"": "", "eventual": "", "bounded": "", "bounded:0s": "",
	} {
		if got, err := Parse(name); got != want || errors.Is(err, store.Invalid) != (want == "") {
			t.Errorf("%q: %q, %v; want %q", name, got, err, want)
		}
	}
}

// The expected guarantees are those of the table of levels in docs/guarantees.md.
func TestGuaranteesOfEverySetting(t *testing.T) {
	const causal = "causal read-your-writes monotonic-reads monotonic-writes writes-follow-reads"
	const all = "linearizable sequential fresh-reads " + causal + " bounded:2s"
	const want = `cp eventual:
cp bounded:2s: bounded:2s
cp monotonic: monotonic-reads
cp read-your-writes: read-your-writes
cp causal: sequential ` + causal + `
cp quorum: ` + all + `
cp strong: ` + all + `
ap eventual:
ap bounded:3s:
ap monotonic: monotonic-reads
ap read-your-writes: read-your-writes
ap causal: ` + causal + `
ap quorum w=majority: fresh-reads read-your-writes bounded:2s
ap quorum w=local:
`
	settings := append(Settings(store.CP, 2*time.Second), Settings(store.AP, 3*time.Second)...)
	var got strings.Builder
	for _, s := range append(settings, Setting{Level: store.Quorum, W: store.WLocal}.WithDefaults()) {
		fmt.Fprintf(&got, "%s:", s)
		for _, name := range Names() {
			if s.Guarantees(Claim(name)) {
				fmt.Fprintf(&got, " %s", name)
			}
		}
		fmt.Fprintln(&got)
	}
	if got.String() != want {
		t.Errorf("got\n%s", &got)
	}
}
