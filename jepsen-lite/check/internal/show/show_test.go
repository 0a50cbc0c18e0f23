package show

import (
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for want, got := range map[string]string{
		"x":             Key("", "x"),
		"ks/x":          Key("ks", "x"),
		"nothing":       All(nil),
		"a, b":          All([]string{"a", "b"}),
		"1.500 s":       Time(1500 * time.Millisecond),
		"38 ms before":  Before(38 * time.Millisecond),
		"12.0 s before": Before(12 * time.Second),
	} {
		if got != want {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}
