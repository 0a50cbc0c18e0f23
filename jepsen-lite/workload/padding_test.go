package workload

import (
	"fmt"
	"strings"
	"testing"
)

func TestHistoryLosesOnlyIntactPadding(t *testing.T) {
	value, other := pad("v1.7", 2000), pad("v1.8", 2000)
	flipped := value[:1000] + string(value[1000]^1) + value[1001:]
	mixed := value[:1000] + other[1000:]
	for name, c := range map[string]struct{ read, want string }{
		"intact":               {value, "v1.7~2000"},
		"not padded":           {"v1.7", "v1.7"},
		"truncated":            {value[:1500], "v1.7~1500"},
		"a flipped bit":        {flipped, flipped},
		"the end of another":   {mixed, mixed},
		"the mark in any text": {"about ~5 s", "about ~5 s"},
	} {
		const line = `{"value":"%s","values":["%s","%[1]s"]}` + "\n"
		var got strings.Builder
		if _, err := fmt.Fprintf(WithoutPadding(&got), line, c.read, other); err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf(line, c.want, "v1.8~2000"); got.String() != want {
			t.Errorf("%s: got %.80q, want %.80q", name, &got, want)
		}
	}
}
