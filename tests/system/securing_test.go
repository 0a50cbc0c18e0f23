//go:build linux

package system

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// securingSetup creates a network namespace for each machine of the page, and runs the page's programs in them.
// It starts a load before the first key rotation, and cleans up on exit.
const securingSetup = `set -eu
cleanup() {
  kill $(jobs -p) 2>/dev/null
  wait
  for machine in n1 n2 n3 users; do ip netns delete $machine 2>/dev/null; done
}
trap cleanup EXIT

ip netns add users
ip -n users link add switch type bridge
ip -n users addr add 10.0.0.9/24 dev switch
ip -n users link set switch up
for i in 1 2 3; do
  ip netns add n$i
  ip link add eth0 netns n$i type veth peer name port$i netns users
  ip -n users link set port$i master switch up
  ip -n n$i addr add 10.0.0.$i/24 dev eth0
  ip -n n$i link set eth0 up
  ip -n n$i link set lo up
done

kvnode() { exec ip netns exec $2 kvctl run-node "$@"; } # $2 is the value of --id
kvctl() {
  if [ "$*" = "cert rotate gossip" ]; then
    ip netns exec users kvctl bench orders --time 40s -o json >bench.json &
    load=$!
  fi
  ip netns exec users kvctl "$@"
}
`

// securingCommands matches a bash block, or a command of a console block.
var securingCommands = regexp.MustCompile("(?s)```bash\n(.*?)```|\n\\$ ([^\n]*)")

// The security page runs as written, and no call fails while it rotates the keys.
func TestSecuringPageRuns(t *testing.T) {
	linktest.Long(t)
	linktest.NeedsNamespaces(t)
	page, err := os.ReadFile(filepath.Join(root, "docs", "securing.md"))
	if err != nil {
		t.Fatal(err)
	}
	script := securingSetup
	blocks := securingCommands.FindAllStringSubmatch(string(page), -1)
	for _, block := range blocks {
		script += block[1] + block[2] + "\n"
	}
	script += "wait $load\nkvctl --certs certs/alice get orders/eu/1\n! kvctl --certs certs/alice scan orders\n"
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PATH="+strings.Join([]string{filepath.Dir(kvctl(t)), os.Getenv("PATH")}, ":"), "KV_HOME="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "alice has no permission to read orders/us/1") {
		t.Fatalf("%d blocks: %v\n%s", len(blocks), err, out)
	}
	var load struct {
		Runs []struct {
			Ops    float64 `json:"ops_per_s"`
			Errors int     `json:"errors"`
		} `json:"runs"`
	}
	text, err := os.ReadFile(filepath.Join(dir, "bench.json"))
	if err == nil {
		err = json.Unmarshal(text, &load)
	}
	if err != nil || len(load.Runs) != 1 || load.Runs[0].Ops == 0 || load.Runs[0].Errors > 0 {
		t.Errorf("the load: %v\n%s", err, text)
	}
}
