package target

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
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

func TestMissingSelectionNamesTheClustersThatExist(t *testing.T) {
	home := t.TempDir()
	s := NewSelector(func(name string) string { return map[string]string{"KV_HOME": home}[name] })
	if _, err := s.Procs(""); !strings.HasPrefix(store.AsError(err).Try, "kvctl cluster start") {
		t.Errorf("without clusters: %#v", err)
	}
	if err := os.WriteFile(filepath.Join(home, "clusters", "shop.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Procs(""); store.AsError(err).Try != "kvctl use shop" {
		t.Errorf("with a cluster: %#v", err)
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
