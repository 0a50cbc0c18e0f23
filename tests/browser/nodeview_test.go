package browser

import (
	"regexp"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// startThreeNodes starts a cluster with the cp keyspace orders, and returns the URL of the web UI of n1.
func startThreeNodes(t *testing.T) (url string) {
	t.Helper()
	var seeds []string
	for _, name := range []string{"n1", "n2", "n3"} {
		cfg := node.Config{Node: name, Data: "/" + name, Join: seeds, Timing: node.Classroom, AllowFaults: true}
		cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Web: "127.0.0.1:0"}
		cfg.Storage.FS = vfs.NewMem()
		n, stop := nodetest.Start(t, cfg)
		t.Cleanup(func() { must(t, stop()) })
		if seeds == nil {
			seeds, url = []string{n.Addr()}, "http://"+n.WebAddr()+"/"
		}
	}
	c, err := client.Open(t.Context(), client.Config{Seeds: seeds})
	must(t, err)
	defer c.Close()
	_, err = c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP, Replicas: 3})
	must(t, err)
	return url
}

func TestPartitionedNodeClaimsNothingAboutTheOthers(t *testing.T) {
	ctx := browser(t)
	opened := browsertest.Open(t, ctx, browsertest.Config{URL: startThreeNodes(t) + "#console", Own: func(string) bool { return true }, Width: 1280, Height: 900, Scheme: "light"})
	p := &tab{Tab: opened, t: t, ctx: opened.Ctx}
	p.waitText("#availability", "orders (cp): available on all nodes")
	p.waitText("#net", "No network faults are injected at n1.")

	p.press(`#nodes button[aria-label="Isolate n1"]`, "\r")
	p.waitText("#availability", "orders (cp): not available on n1; unknown on n2, n3")
	p.waitText(`#map [data-side="n1"]`, "Minority")
	p.waitText(`#map [data-side="n2,n3"]`, "Not reachable")
	p.waitText(`#map [data-node="n2"]`, "no reply")
	p.waitText("#log", "n1 reaches no leader of orders")
	p.waitText("#bob-side", "n3 does not respond to n1.")
	said := evaluate[string](p, `document.body.innerText + document.querySelector("#map svg").ariaLabel`)
	claims := regexp.MustCompile(`n[23]\W+(is )?stopped|cannot read or write|has no leader|does not support`)
	if found := claims.FindString(said); found != "" {
		t.Errorf("the console says %q in\n%s", found, said)
	}
	if overlaps := p.Overlaps(); len(overlaps) > 0 {
		t.Errorf("overlaps: %q", overlaps)
	}
}

func TestDemoSaysThatAKilledNodeIsStopped(t *testing.T) {
	p := open(t, browser(t), webuitest.Demo(t), 1280, "light")
	p.waitText("#bob-side", "n5 reaches all nodes.")
	p.press(`#nodes button[aria-label="Kill n5"]`, "\r")
	p.waitText("#bob-side", "n5 is stopped.")
	p.waitText(`#map [data-node="n5"]`, "stopped")
}
