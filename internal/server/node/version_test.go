package node

import (
	"strings"
	"testing"
)

func TestBuildIsNamedAfterTheNextReleaseUnlessItHasATag(t *testing.T) {
	next := strings.TrimSpace(unreleased)
	for recorded, want := range map[string]string{
		"":                                   next,
		"(devel)":                            next,
		"v0.0.0":                             next,
		"v0.0.0-20270103094500-3b7fba0c1234": next + "+3b7fba0c1234",
		"v0.7.1-0.20270103094500-3b7fba0c1234+dirty": next + "+3b7fba0c1234.dirty",
		"v0.9.0":       "v0.9.0",
		"v0.9.0+dirty": "v0.9.0+dirty",
		"v0.9.0-rc.1":  "v0.9.0-rc.1",
	} {
		if got := versionOf(recorded); got != want {
			t.Errorf("%q is named %q, want %q", recorded, got, want)
		}
	}
}
