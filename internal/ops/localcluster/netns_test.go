package localcluster

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestNetnsReportsMissingRequirements(t *testing.T) {
	for _, c := range []struct {
		system, path string
		user         int
		lacks, try   string
	}{
		{"darwin", "", 0, "Linux", "virtual machine"},
		{"linux", "", 1000, "root", "sudo"},
		{"linux", t.TempDir(), 0, "program ip", "iproute2"},
	} {
		t.Run(c.lacks, func(t *testing.T) {
			if c.path != "" {
				t.Setenv("PATH", c.path)
			}
			err := equipped(c.system, c.user)
			if !errors.Is(err, store.Unsupported) || !strings.Contains(err.Error(), c.lacks) || !strings.Contains(store.AsError(err).Try, c.try) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestNetnsOnlyCutsLinks(t *testing.T) {
	for _, rule := range []link.Rule{
		{From: "n1", To: "n2", Action: link.Reset},
		{From: "n1", To: "n2", Action: link.Hole, Kind: link.Raft},
		{From: link.Any, To: link.Any, Delay: time.Second},
	} {
		if err := new(Netns).SetFaults(t.Context(), []link.Rule{rule}); !errors.Is(err, store.Unsupported) {
			t.Errorf("%+v: %v", rule, err)
		}
	}
}

func namespaces(t *testing.T, prefix string) (have []string) {
	t.Helper()
	list, err := run("", "netns", "list")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(list) {
		if strings.HasPrefix(line, prefix) {
			have = append(have, strings.TrimSpace(line))
		}
	}
	return have
}

func TestNetworkOfAKilledProcessIsDeletedByTheNext(t *testing.T) {
	linktest.Large(t) // it starts processes
	linktest.NeedsNamespaces(t)
	owner := exec.CommandContext(t.Context(), "sleep", "60")
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	killed := &lan{prefix: fmt.Sprintf(lanOwner, owner.Process.Pid, ticks(owner.Process.Pid)), last: netip.MustParseAddr("198.18.0.1")}
	if err := ip("", "netns add "+killed.hub()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = killed.remove() }()
	if err := ip(killed.hub(), "link add switch type bridge"); err != nil {
		t.Fatal(err)
	}
	nodes, err := killed.place(Entry{}, "n1", "n2")
	if err != nil {
		t.Fatal(err)
	}
	left := exec.CommandContext(t.Context(), "ip", "netns", "exec", nodes[1].Netns, "sh", "-c", "echo there; exec sleep 60")
	there, err := left.StdoutPipe()
	if err == nil {
		err = left.Start()
	}
	if err == nil {
		_, err = there.Read(make([]byte, 1))
	}
	if err != nil {
		t.Fatal(err)
	}
	other, err := layLAN()
	if err != nil {
		t.Fatal(err)
	}
	if have := namespaces(t, killed.prefix); len(have) != 3 {
		t.Errorf("while its owner lives, another leaves it only %v", have)
	}
	if err := errors.Join(other.remove(), owner.Process.Kill()); err != nil {
		t.Fatal(err)
	}
	_ = owner.Wait() // it was killed
	next, err := layLAN()
	if err != nil {
		t.Fatal(err)
	}
	if err := left.Wait(); err == nil {
		t.Error("what ran there ended by itself")
	}
	if have := namespaces(t, killed.prefix); len(have) != 0 {
		t.Errorf("there still are %v", have)
	}
	if have := namespaces(t, next.prefix); len(have) != 1 {
		t.Errorf("the next one has %v", have)
	}
	if err := next.remove(); err != nil {
		t.Error(err)
	}
	if have := namespaces(t, next.prefix); len(have) != 0 {
		t.Errorf("after its end there are %v", have)
	}
}

func TestNetworkUsesAFreeSubnet(t *testing.T) {
	linktest.Large(t) // it starts processes
	linktest.NeedsNamespaces(t)
	free, err := freeSubnets()
	if err != nil {
		t.Fatal(err)
	}
	taken := slices.IndexFunc(free, func(subnet netip.Prefix) bool { return ip("", "link add "+cableOf(subnet)+" type veth") == nil })
	if taken < 0 {
		t.Fatal("no cable can be laid")
	}
	defer func() { _ = ip("", "link delete "+cableOf(free[taken])) }()
	l, err := layInOneOf(free[taken:])
	if err != nil {
		t.Fatal(err)
	}
	if have := namespaces(t, l.prefix); len(have) != 1 || free[taken].Contains(l.last) {
		t.Errorf("at %v there are %v", l.last, have)
	}
	if err := l.remove(); err != nil {
		t.Error(err)
	}
}
