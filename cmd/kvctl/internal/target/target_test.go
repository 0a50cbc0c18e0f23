package target

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

func TestSeedsOfTheEnvironmentYieldToFlags(t *testing.T) {
	seeds := "127.0.0.1:1, 127.0.0.1:2\n"
	for want, s := range map[string]*Selector{
		"127.0.0.1:1 127.0.0.1:2": {},
		"127.0.0.1:3":             {seeds: []string{"127.0.0.1:3"}},
		"":                        {name: "dev"},
	} {
		s.getenv = func(name string) string { return map[string]string{"KV_SEEDS": seeds}[name] }
		if got := strings.Join(s.selectedSeeds(), " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

type closing struct {
	localcluster.Cluster
	closed int
}

func (c *closing) Close() error { c.closed++; return nil }

func TestClusterOfACheckEndsAlsoByAPanic(t *testing.T) {
	c := new(closing)
	defer func() {
		if recover() == nil || c.closed != 1 {
			t.Errorf("it was closed %d times", c.closed)
		}
	}()
	_ = useAndClose(c, func(localcluster.Cluster) error { panic("of the check") })
}
