package format

import (
	"strings"
	"testing"
)

const mib, gib = 1 << 20, 1 << 30

func TestSizesAreReadAsPeopleWriteThem(t *testing.T) {
	for want, texts := range map[Size][]string{
		0:          {"", "0"},
		gib:        {"1GiB", "1G", "1GB", "1 GiB", "1Gi", "1gib", " 1g ", "1024M", "1073741824", "1073741824B"},
		512 * mib:  {"512MiB", "512m", "0.5G", "524288k"},
		1536 * mib: {"1.5GiB"},
		1<<40 + 1:  {"1099511627777"},
		1 << 40:    {"1T"},
	} {
		for _, text := range append(texts, want.String()) {
			got := Size(-1)
			if err := got.Set(text); err != nil || got != want {
				t.Errorf("%q: got %d, %v, want %d", text, got, err, want)
			}
		}
	}
}

func TestNonsenseIsNoSize(t *testing.T) {
	for _, text := range []string{"lots", " ", "GiB", "-1GiB", "1,5GiB", "1.2.3G", "1e9", "NaN", "50%", "1iB", "1GiB2", "1Gbit", "1024T", strings.Repeat("9", 400)} {
		var s Size
		if err := s.Set(text); err == nil {
			t.Errorf("%q is %d", text, s)
		}
	}
}

func TestRoundSizeChoosesTheUnit(t *testing.T) {
	for bytes, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", gib: "1.0 GiB", 1 << 50: "1024.0 TiB"} {
		if got := RoundSize(bytes); got != want {
			t.Errorf("%d: got %s, want %s", bytes, got, want)
		}
	}
}
