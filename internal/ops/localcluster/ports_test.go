package localcluster

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func addressesOf(nodes ...Process) (all []string) {
	for _, p := range nodes {
		for _, addr := range p.addresses() {
			all = append(all, *addr)
		}
	}
	return all
}

func TestRandomPortsAreDifferent(t *testing.T) {
	nodes, err := onLoopback(Entry{}, make([]string, 100)...)
	all := addressesOf(nodes...)
	slices.Sort(all)
	if err != nil || len(slices.Compact(all)) != 600 || all[0] == "" {
		t.Errorf("%d of 600 addresses, %v", len(slices.Compact(all)), err)
	}
}

func TestAddedNodeGetsTheFixedPortsAfterAllEarlierNodes(t *testing.T) {
	port := linktest.FreePorts(t, 40)
	e := Entry{Port: port, Nodes: []Process{{ID: "n2"}, {ID: "n3"}}, Removed: []string{"n1"}}
	nodes, err := onLoopback(e, "n4")
	if err != nil {
		t.Fatal(err)
	}
	at := func(offset int) string { return loopback(port + 30 + offset) }
	want := Process{ID: "n4", Listen: at(0), Gossip: at(1), Admin: at(2), Web: at(3), HTTP: at(4), Redis: at(5)}
	if got := addressesOf(nodes...); !slices.Equal(got, addressesOf(want)) {
		t.Errorf("got %v, want %v", got, addressesOf(want))
	}
}

func TestFixedPortInUseLeavesNothing(t *testing.T) {
	r, port := testRegistry(t), linktest.FreePorts(t, 20)
	for _, offset := range []int{0, 1, 2, 3, 4, 5, 10, 11, 12, 13, 14, 15} {
		addr := loopback(port + offset)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, err = r.Start(t.Context(), StartConfig{Name: "t", Nodes: 2, Port: port, Command: []string{"false"}})
		if !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), addr) {
			t.Errorf("%s is in use: %v", addr, err)
		}
		names, _ := r.Names()
		if _, err := os.Stat(r.DataDir("t")); !errors.Is(err, fs.ErrNotExist) || len(names) > 0 || r.Current() != "" {
			t.Errorf("%s is in use, and the start has left clusters %v and a directory: %v", addr, names, err)
		}
		_ = l.Close()
	}
}

func TestFixedPortsMustExist(t *testing.T) {
	for _, port := range []int{-1, 65511, 65536, 1 << 30} {
		_, err := onLoopback(Entry{Port: port}, "n1", "n2", "n3")
		if !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "between 1 and 65535") {
			t.Errorf("%d: %v", port, err)
		}
	}
}

// A kvctl of an earlier release drops the fields that it does not know when it writes an entry.
func TestDroppedFixedPortsComeBack(t *testing.T) {
	e := Entry{Nodes: []Process{{ID: "n1", Listen: loopback(7400), Gossip: loopback(7401), Admin: loopback(7402)}}}
	if err := e.keepPort(7500); !errors.Is(err, store.Invalid) {
		t.Errorf("another port: %v", err)
	}
	if err := errors.Join(e.keepPort(7400), e.configure(&e.Nodes[0])); err != nil {
		t.Fatal(err)
	}
	if got, want := addressesOf(e.Nodes[0])[3:], []string{loopback(7403), loopback(7404), loopback(7405)}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSettingsOverrideAssignedAddresses(t *testing.T) {
	wanted := map[string]string{"127.0.0.1:6379": "127.0.0.1:6379", "[::1]:0": "[::1]:7405", "": "", "nonsense": "nonsense"}
	for first := range wanted {
		for second := range wanted {
			p := Process{PID: 1, Listen: loopback(7400)}
			for _, setting := range []string{first, second} {
				t.Setenv("KV_REDIS", setting)
				if err := (Entry{Port: 7400}).configure(&p); err != nil || p.Redis != wanted[setting] {
					t.Errorf("%q, then %q: %q gives %q, %v", first, second, setting, p.Redis, err)
				}
			}
		}
	}
}
