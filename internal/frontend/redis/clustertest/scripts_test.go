package clustertest

import (
	"crypto/sha1"
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
)

func TestScriptsAreSharedByAllNodes(t *testing.T) {
	t.Parallel()
	c := start(t, 3)
	first, second, third := c.connect(t, 0), c.connect(t, 1), c.connect(t, 2)
	sha := func(n int) string { return fmt.Sprintf("%x", sha1.Sum(fmt.Append(nil, "return ", n))) }

	// EVAL sends a script to no other node, so they must ask for it.
	first.check([][2]string{{redistest.Eval("return 1", "0"), ":1"}, {redistest.Eval("return 2", "0"), ":2"}}...)
	second.check([][2]string{{"EVALSHA " + strings.ToUpper(sha(1)) + " 0", ":1"}, {"EVALSHA " + sha(3) + " 0", "-NOSCRIPT…"}}...)
	third.check([][2]string{
		{"MULTI", "+OK"}, {"EVALSHA " + sha(1) + " 0", "+QUEUED"}, {"EXEC", "[:1]"},
		{"SCRIPT EXISTS " + sha(3) + " x " + sha(2), "[:0 :0 :1]"},
		{"SCRIPT FLUSH", "+OK"},
	}...)
	first.check([2]string{"EVALSHA " + sha(1) + " 0", "-NOSCRIPT…"})

	third.check([2]string{"SCRIPT LOAD 'return 3'", sha(3)})
	c.stops[2]()
	first.check([][2]string{{"EVALSHA " + sha(3) + " 0", ":3"}, {"EVALSHA " + sha(4) + " 0", "-NOSCRIPT…"}}...)
}
