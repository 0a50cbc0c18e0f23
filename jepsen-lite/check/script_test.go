package check

import (
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

func zero() Options { n := 0; return Options{Floor: &n, vacuous: true} }

// runClaim returns the result of one checker.
func runClaim(t checktest.T, h *history.History, name string) Result {
	t.Helper()
	o := zero()
	o.Claims = []string{name}
	for _, res := range Run(h, o).Checkers {
		if res.Name == name {
			return res
		}
	}
	t.Fatalf("no result of %s", name)
	return Result{}
}
