package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/rpc"
)

var rewriteDoctor = flag.Bool("rewrite-doctor", false, "write "+doctorFile+" again")

const (
	doctorFile = "testdata/doctor.txt"
	doctorHead = `The output of kvctl doctor for each kind of fault. The cluster has three nodes.
orders is a cp keyspace that n3 leads, and notes is an ap keyspace.
To update this file: go test ./cmd/kvctl -run TestDoctorOutput -rewrite-doctor
`
)

// checkup is a fault of a cluster in virtual time.
type checkup struct {
	name   string
	limits rpc.Limits
	fault  func(*failing)
	// seen, if set, adds what only sockets and processes can show, or hides that the fault was injected. Otherwise the
	// test runs the command, and then follows its advice.
	seen   func(*testing.T, *doctor.Examination)
	status bool // also show kvctl cluster status
}

var checkups = []checkup{
	{name: "No fault", seen: func(*testing.T, *doctor.Examination) {}},
	{name: "No fault, in the demo"},
	{name: "n1 has no --admin address, that of n2 cannot be reached, and n3 does not probe its links", seen: func(_ *testing.T, e *doctor.Examination) {
		e.Metrics[0], e.Metrics[1], e.Unprobed = nil, nil, []string{"n3"}
		e.Nodes[1].Status.Self.Admin = "10.0.0.2:7402"
	}},

	{name: "n2 is down", fault: func(f *failing) { f.kill("n2") }, status: true},
	{name: "n2 and n3 are down", fault: func(f *failing) { f.kill("n2", "n3") }, status: true},
	{name: "All nodes are down", fault: func(f *failing) { f.kill("n1", "n2", "n3") }, status: true},
	{name: "The only replica of a keyspace is down", fault: func(f *failing) {
		f.kvctl("keyspace create stock --mode cp --groups 3 --replicas 1")
		f.kill("n2")
	}},
	{name: "n2 is down, and n3 is paused", fault: func(f *failing) { f.kill("n2", "n3") }, seen: func(_ *testing.T, e *doctor.Examination) {
		e.Nodes[2].State = clusterstate.Paused
	}},
	{name: "n2 has exited with a full disk", fault: func(f *failing) { f.kill("n2") }, seen: func(_ *testing.T, e *doctor.Examination) {
		e.Nodes[1].Reasons = []problem.Problem{clusterstate.DiskFull}
	}},
	{name: "n2 has exited with a damaged directory", fault: func(f *failing) { f.kill("n2") }, seen: func(_ *testing.T, e *doctor.Examination) {
		e.Nodes[1].Refusal = "a file of the data directory is missing"
	}},
	{name: "With --seeds: the port of n2 is closed", fault: func(f *failing) { f.kill("n2") }, seen: func(_ *testing.T, e *doctor.Examination) {
		unreachable(e, 1)
		e.Nodes[1].PortClosed = true
	}},
	{name: "With --seeds: kvctl is with n1 in the minority of a real partition", fault: func(f *failing) { f.kill("n2", "n3") },
		seen: func(_ *testing.T, e *doctor.Examination) { unreachable(e, 1, 2) }},

	{name: "An injected partition", fault: func(f *failing) { f.lastingPartition("n1|n2,n3") }, status: true},
	{name: "An injected partition, and n2 is down", fault: func(f *failing) {
		f.partition("n1|n2,n3")
		f.kill("n2")
	}},
	{name: "One injected cut link", fault: func(f *failing) {
		f.kvctl("net cut n1->n3")
		f.wait(15 * time.Second)
	}},
	{name: "An injected delay of 1.5 s on all links", fault: slowLinks},
	{name: "An injected delay of 1 ms, and n2 is down", fault: func(f *failing) {
		f.degrade(link.Rule{Delay: time.Millisecond})
		f.kill("n2")
	}},
	{name: "An injected clock skew", fault: skewedClock},

	{name: "A real partition", fault: func(f *failing) { f.lastingPartition("n1|n2,n3") }, seen: func(_ *testing.T, e *doctor.Examination) {
		clear(e.Faults)
		silent := func(node string) *kvpb.BrokenLink {
			return &kvpb.BrokenLink{Node: node, Addr: node + ":7400", Cause: string(link.Silent)}
		}
		e.Links = [][]*kvpb.BrokenLink{{silent("n2"), silent("n3")}, {silent("n1")}, {silent("n1")}}
	}},
	{name: "The link from n3 to n1 drops large packets, and no probe finds it", fault: func(f *failing) {
		f.must(f.nodes.SetFaults(f.t.Context(), []link.Rule{{From: "n3", To: "n1", MTU: 1400}}))
		f.kvctl("put orders/k " + strings.Repeat("x", 4000) + " --at n3")
		f.wait(15 * time.Second)
	}, seen: func(_ *testing.T, e *doctor.Examination) { clear(e.Faults) }},
	{name: "A real clock skew", fault: skewedClock, seen: func(_ *testing.T, e *doctor.Examination) { clear(e.Faults) }},

	{name: "The disk of n1 is stuck", fault: func(f *failing) {
		f.must(f.nodes.SlowDisk(f.t.Context(), "n1", time.Hour))
		f.kvctl("put orders/k v --at n3")
		f.wait(7 * time.Second) // the node exits after 10 s
	}, seen: func(*testing.T, *doctor.Examination) {}},
	{name: "The disk of n1 is nearly full", status: true, seen: func(*testing.T, *doctor.Examination) {}, fault: func(f *failing) {
		const plenty = 1 << 30
		f.nodes.SetDiskSize("n1", plenty)
		disk := target.ReportedState(f.t.Context(), f.nodes).Nodes[0].Status.GetDisk()
		f.nodes.SetDiskSize("n1", (plenty-disk.GetFree())*100/98)
	}},
	{name: "orders has reached its quota", status: true, fault: func(f *failing) {
		f.kvctl("keyspace alter orders --quota 1KiB")
		f.kvctl("put orders/k " + strings.Repeat("x", 2000))
		f.wait(time.Second)
	}},
	{name: "The leader n3 rejects requests, and publishes no metrics", limits: rpc.Limits{Rate: 10}, status: true, fault: func(f *failing) {
		orders := f.open("n1", timeout(time.Second)).Keyspace("orders")
		clusterstate.Each(make([]int, 100), func(i, _ int) {
			_, _ = orders.Put(f.t.Context(), fmt.Sprint("k", i), nil) // most are rejected
		})
	}},
	{name: "The metrics of n2 count recent rejections", seen: func(t *testing.T, e *doctor.Examination) {
		e.Metrics[1] = doctortest.Metrics(t, "kv_node_recent_shed 40\nkv_node_recent_panics 0\n")
	}},
	{name: "n1 is drained", fault: func(f *failing) { f.kvctl("node drain n1") }},
}

func slowLinks(f *failing) {
	f.degrade(link.Rule{Delay: 1500 * time.Millisecond})
	f.wait(3 * time.Second)
}

func skewedClock(f *failing) {
	f.kvctl("net skew n2 1m")
	f.wait(10 * time.Second)
}

// unreachable shows nodes as kvctl does if it cannot see their processes.
func unreachable(e *doctor.Examination, nodes ...int) {
	e.OwnProcesses = false
	for _, i := range nodes {
		e.Nodes[i].State, e.Nodes[i].GRPC = clusterstate.Unreachable, fmt.Sprintf("10.0.0.%d:7400", i+1)
	}
}

// TestDoctorOutput compares the output for each kind of fault with the golden file. Timing decides which groups have
// elected a leader, so a checkup is repeated until it shows what the file has.
func TestDoctorOutput(t *testing.T) {
	linktest.Large(t)
	if *rewriteDoctor {
		writeCheckups(t)
		return
	}
	golden, err := os.ReadFile(doctorFile)
	sections := strings.Split(string(golden), "\n## ")[1:]
	if err != nil || len(sections) != len(checkups) {
		t.Fatalf("%s has %d of %d checkups: %v", doctorFile, len(sections), len(checkups), err)
	}
	for i, c := range checkups {
		t.Run(c.name, func(t *testing.T) {
			var got string
			for range 30 {
				got = c.run(t)
				if t.Failed() || withoutFigures(got) == withoutFigures(sections[i]) {
					return
				}
			}
			t.Errorf("never seen:\n%s\nthe last run had:\n%s", sections[i], got)
		})
	}
}

// writeCheckups writes the most frequent output of each checkup to the golden file.
func writeCheckups(t *testing.T) {
	text := doctorHead
	for _, c := range checkups {
		seen, most := make(map[string]int), ""
		for range 3 {
			got := c.run(t)
			seen[withoutFigures(got)]++
			if seen[withoutFigures(got)] > seen[withoutFigures(most)] {
				most = got
			}
		}
		text += "\n## " + most
	}
	if err := os.WriteFile(doctorFile, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// varying matches measured values, and the columns PID and TERM.
var varying = regexp.MustCompile(`\b\d+\.\d+(m?s| %| KiB)|  \d+  `)

func withoutFigures(output string) string {
	return strings.Join(strings.Fields(varying.ReplaceAllString(output, " ")), " ")
}

// run returns the section of the golden file.
func (c checkup) run(t *testing.T) (section string) {
	linktest.Bubble(t, func(t *testing.T) {
		f := startFailing(t, c.limits)
		if c.fault != nil {
			c.fault(f)
		}
		var said string
		if c.seen == nil {
			said, _ = f.doctor()
		} else {
			said = f.diagnose(c.seen)
		}
		section = c.name + "\n\n" + said
		if c.status {
			section += "\n$ kvctl cluster status\n" + f.kvctl("cluster status")
		}
		if c.seen == nil {
			f.followAdvice(said)
		}
		f.slowDisks(0) // so that the nodes can stop
		f.nodes.SetDiskSize("n1", 0)
	})
	return section
}

func (f *failing) kvctl(line string) string {
	f.t.Helper()
	return kvctl(f.t, f.nodes, 0, strings.Fields(line)...)
}

// doctor runs kvctl doctor, and checks that its exit status agrees with its marks.
func (f *failing) doctor() (said string, healthy bool) {
	a, stdout, stderr := quiet(nil)
	a.target.Demo = f.nodes
	status := a.execute(f.t.Context(), []string{"doctor"})
	said = stdout.String()
	healthy = !strings.Contains(said, "✗")
	if (healthy && status != 0) || (!healthy && status != 7) {
		f.t.Errorf("status %d after\n%s%s", status, said, stderr)
	}
	return said, healthy
}

// diagnose returns what doctor would print if the nodes were processes with healthy metrics, and seen applied.
func (f *failing) diagnose(seen func(*testing.T, *doctor.Examination)) string {
	state, err := target.Survey(f.t.Context(), f.nodes)
	f.must(err)
	e := doctor.Examine(f.t.Context(), f.nodes, state, target.StatusTimeout)
	e.OwnProcesses = true
	for i := range e.Metrics {
		e.Metrics[i] = doctortest.Metrics(f.t, "")
	}
	seen(f.t, &e)
	a, stdout, _ := quiet(nil)
	doctor.Diagnose(e).Print(a.ui)
	return stdout.String()
}

// advisedCommand matches the first command in the advice of a problem.
var advisedCommand = regexp.MustCompile(`(?m)^  try: .*?kvctl (.*)$`)

// followAdvice runs the advised commands from top to bottom. Each must succeed, and no advice may remain.
func (f *failing) followAdvice(said string) {
	for _, match := range advisedCommand.FindAllStringSubmatch(said, -1) {
		f.kvctl(match[1])
	}
	f.wait(30 * time.Second)
	if after, healthy := f.doctor(); !healthy || strings.Contains(after, "try:") {
		f.t.Errorf("after the advice of\n%s\ndoctor says\n%s", said, after)
	}
}
