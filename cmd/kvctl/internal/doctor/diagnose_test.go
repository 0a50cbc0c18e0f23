package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestHealthyClusterHasNoFindings(t *testing.T) {
	if d := doctor.Diagnose(doctortest.Healthy(t)); !d.Healthy || len(d.Findings) > 0 || len(d.Unseen) > 0 || d.Nodes != 3 || d.Groups != 2 {
		t.Errorf("%+v", d)
	}
}

func TestDoctorFindsWhatIsWrong(t *testing.T) {
	orders := func(e *doctor.Examination) *clusterstate.Group { return &e.Keyspaces[1].Groups[0] }
	carts := func(e *doctor.Examination) *clusterstate.Group { return &e.Keyspaces[0].Groups[0] }
	silence := func(g *clusterstate.Group, nodes ...int) {
		for _, i := range nodes {
			g.Replicas[i].Role = clusterstate.Unreachable
		}
	}
	shows := func(i int, more string) func(*doctor.Examination) {
		return func(e *doctor.Examination) { e.Metrics[i] = doctortest.Metrics(t, more) }
	}
	freeSpace := func(free uint64) func(*doctor.Examination) {
		return func(e *doctor.Examination) { e.Nodes[0].Status.Disk = &kvpb.DiskSpace{Size: 1000, Free: free} }
	}
	stalls := func(mode string, s *kvpb.Stalls) func(*doctor.Examination) {
		return func(e *doctor.Examination) {
			e.Nodes[1].Status.Replicas, e.Metrics[1] = []*kvpb.ReplicaStatus{{Keyspace: "k", Group: "2/0", Mode: mode, Stalls: s}}, nil
		}
	}
	for name, c := range map[string]struct {
		spoil          func(e *doctor.Examination)
		severity, says string
		try            string
	}{
		"a node that is down":      {func(e *doctor.Examination) { e.Nodes[2].State, e.Nodes[2].Status = "down", nil }, doctor.Fault, "n3 is down", "kvctl node start n3"},
		"one of somebody else's":   {func(e *doctor.Examination) { e.Nodes[2].State, e.Nodes[2].Status, e.OwnProcesses = "down", nil, false }, doctor.Fault, "n3 is down", "kvnode on its machine"},
		"one that is paused":       {func(e *doctor.Examination) { e.Nodes[2].State, e.Nodes[2].Status = "paused", nil }, doctor.Fault, "n3 is paused", "node resume n3"},
		"one that is out of reach": {func(e *doctor.Examination) { e.Nodes[2].State, e.Nodes[2].Status = "unreachable", nil }, doctor.Fault, "n3 does not respond", "127.0.0.1:1 can be reached"},
		"one that does not serve": {func(e *doctor.Examination) {
			e.Nodes[0].State, e.Nodes[0].Reasons = "starting", problem.Plain("a", "b")
		}, doctor.Fault, "n1 responds but does not serve: a; b", "cluster logs n1"},
		"one whose disk is full": {func(e *doctor.Examination) {
			e.Nodes[0].State, e.Nodes[0].Reasons = "starting", []problem.Problem{{Kind: problem.DiskFull, Text: "the disk is full: free space at /d"}}
		}, doctor.Fault, "the disk is full", "nothing that it acknowledged is lost"},
		"one that a full disk ended": {func(e *doctor.Examination) {
			e.Nodes[2].State, e.Nodes[2].Reasons, e.Nodes[2].Status = "down", []problem.Problem{clusterstate.DiskFull}, nil
		}, doctor.Fault, "n3 is down: its disk is full", "free space there, then kvctl node start n3"},
		"one that refuses to run": {func(e *doctor.Examination) {
			e.Nodes[2].State, e.Nodes[2].Refusal, e.Nodes[2].Status = "down", "a file is missing", nil
		}, doctor.Fault, "n3 refuses to run: a file is missing", "replace it: kvctl cluster remove n3 --dead"},
		"a disk that forgets what may be the last copy": {func(e *doctor.Examination) {
			e.Nodes[1].Redundancy = protocol.Redundancy{}
			shows(1, "kv_node_scrub_unreadable_rows_total 1\n")(e)
		}, doctor.Fault, "1 unreadable row", "keep the directory of n2"},
		"one without a quorum": {func(e *doctor.Examination) {
			e.Nodes[0].State, e.Nodes[0].Reasons = clusterstate.NoQuorum, problem.Plain("a")
		}, doctor.Fault, "n1 has lost its quorum (a)", "check the links"},
		"one whose replica says what to do": {func(e *doctor.Examination) {
			e.Nodes[0].State, e.Nodes[0].Reasons = "starting", []problem.Problem{{Text: "a"}, {Text: "b", Try: "c"}}
		}, doctor.Fault, "does not serve: a; b", "c"},
		"one that waits for space, and so names no release": {func(e *doctor.Examination) {
			e.Nodes[0].State, e.Nodes[0].Status = "starting", new(kvpb.StatusResponse)
		}, doctor.Fault, "n1 responds but does not serve", "wait"},
		"one that is being removed": {func(e *doctor.Examination) {
			e.Nodes[1].Removal, e.Nodes[1].Drained = "leaving", true
		}, doctor.Warning, "n2 is being removed", "--cancel"},
		"one that was removed": {func(e *doctor.Examination) {
			e.Nodes[2].State, e.Nodes[2].Status, e.Nodes[2].Removal = "down", nil, "removed"
		}, doctor.Warning, "n3 is not a member", "remove n3 --dead"},
		"a lost group":  {func(e *doctor.Examination) { carts(e).Lost = true }, doctor.Fault, "carts: lost", "keyspace recover carts"},
		"too few nodes": {func(e *doctor.Examination) { e.Keyspaces[0].Replicas = 4 }, doctor.Warning, "should have 4 replicas", "cluster add"},
		"a pause that holds moves back": {func(e *doctor.Examination) {
			e.Balancing = clusterstate.Balancing{Paused: true, Planned: 2}
		}, doctor.Warning, "balancing is paused", "resume"},
		"one that has to say a lot": {func(e *doctor.Examination) { e.Nodes[0].Reasons = []problem.Problem{{Text: "a", Try: "b"}} }, doctor.Warning, "n1 reports: a", "b"},
		"one that gave another up":  {func(e *doctor.Examination) { e.Nodes[0].Status.OpenCircuits = []string{"n2", "n3"} }, doctor.Warning, "n1 sends no calls to n2 and n3", "automatically"},
		"one that is drained":       {func(e *doctor.Examination) { e.Nodes[1].Drained = true }, doctor.Warning, "n2 is drained", "restart n2"},
		"a clock that its groups measure": {func(e *doctor.Examination) {
			e.Nodes[1].Reasons = []problem.Problem{{Kind: problem.WrongClock, Text: "this node's clock is 3.001s ahead"}, {Kind: problem.WrongClock, Text: "this node's clock is 3.002s ahead"}}
		}, doctor.Warning, "3.001s ahead", "correct the clock of n2"},
		"a process that hangs": {func(e *doctor.Examination) {
			e.Nodes[2].State, e.Nodes[2].Status, e.Nodes[2].PID = clusterstate.Unreachable, nil, 7
		}, doctor.Fault, "although its process is running", "cluster logs n3"},
		"rules of a later release": {func(e *doctor.Examination) {
			e.Faults[0] = &kvpb.FaultsResponse{Rules: []*kvpb.LinkRule{{}, {}}}
		}, doctor.Warning, "The links of n1 have rules of a later release", "net heal"},
		"a clock":                    {func(e *doctor.Examination) { e.Faults[0] = &kvpb.FaultsResponse{SkewNs: 3e9} }, doctor.Warning, "The clock of n1 is off by 3s", "net heal"},
		"releases":                   {func(e *doctor.Examination) { e.Nodes[1].Status.Version = "v2" }, doctor.Warning, "different releases: v1, v2", "the same"},
		"an election":                {func(e *doctor.Examination) { orders(e).Leader = "" }, doctor.Fault, "orders: no leader, though 3 of 3", "check the links"},
		"no majority":                {func(e *doctor.Examination) { orders(e).Leader = ""; silence(orders(e), 1, 2) }, doctor.Fault, "1 of 3 members respond and a majority is 2", "node recover"},
		"a majority and no more":     {func(e *doctor.Examination) { silence(orders(e), 2) }, doctor.Warning, "2 of 3 members respond; one more failure", "restart"},
		"two members":                {func(e *doctor.Examination) { orders(e).Members = []string{"n1", "n2"} }, doctor.Warning, "it has 2 members and needs both", "--replicas 3"},
		"a member that is behind":    {func(e *doctor.Examination) { carts(e).Replicas[1].Behind, carts(e).Replicas[0].Revision = 2000, 2000 }, doctor.Warning, "n2 responds but lacks 2000 writes", "wait"},
		"writes that are lost":       {func(e *doctor.Examination) { carts(e).Replicas[1].Lost = 1 }, doctor.Warning, "1 write that n2 held in memory", "durability"},
		"a full disk":                {freeSpace(20), doctor.Fault, "the disk of n1 has 2.0 % left", "free disk space"},
		"a disk that is nearly full": {freeSpace(80), doctor.Warning, "the disk of n1 has 8.0 % left", "free disk space"},
		"a slow disk":                {shows(1, "kv_node_recent_fsync_seconds 0.051\n"), doctor.Warning, "the disk of n2 takes 51", "faster disk"},
		"a disk that is fast enough": {shows(1, "kv_node_recent_fsync_seconds 0.05\n"), "", "", ""},
		"a disk that is far slower than the others": {func(e *doctor.Examination) {
			e.Nodes[1].Status.SlowDisk = true
			shows(1, "kv_node_recent_fsync_seconds 0.03\n")(e)
		}, doctor.Warning, "avoids leading", "faster disk"},
		"a disk that is fast again": {func(e *doctor.Examination) {
			e.Nodes[1].Status.SlowDisk, e.Nodes[1].Status.SyncNs = true, 200e6
			shows(1, "kv_node_recent_fsync_seconds 0.001\n")(e)
		}, "", "", ""},
		"a slow disk without metrics": {func(e *doctor.Examination) { e.Nodes[1].Status.SyncNs = 200e6 }, doctor.Warning, "the disk of n2 takes 200ms", "faster disk"},
		"a disk that forgets":         {shows(1, "kv_node_scrub_unreadable_rows_total 1\n"), doctor.Fault, "1 unreadable row", "replace"},
		"a node that has exited": {func(e *doctor.Examination) {
			e.Nodes[2].State, e.Nodes[2].Status, e.Exits = "down", nil, map[string]string{"n3": "storage failed"}
		}, doctor.Fault, "n3 is down: it exited with an error: storage failed", "kvctl node start n3"},
		"writes that were lost long ago": {func(e *doctor.Examination) {
			carts(e).Replicas[1].Lost = 1
			shows(1, startedHoursAgo())(e)
		}, "", "", ""},
		"a member that has the writes that it has not confirmed": {func(e *doctor.Examination) { carts(e).Replicas[1].Behind = 2000 }, "", "", ""},
		"no stream":                       {shows(1, "kv_node_ap_disconnected_seconds{peer=\"n3\"} 12\n"), doctor.Fault, "n2 has had no replication stream from n3", "from n3 to n2"},
		"a stream that is being replaced": {shows(1, "kv_node_ap_disconnected_seconds{peer=\"n3\"} 7\n"), "", "", ""},
		"a member that is not heard":      {shows(1, "kv_node_ap_staleness_seconds{keyspace=\"carts\",group=\"3/0\"} 12.5\n"), doctor.Warning, "carts: n2 has not heard from all members for 12.5s", "check the links"},
		"a stuck ap peer":                 {stalls("ap", &kvpb.Stalls{PeerNs: map[string]int64{"n3": 12e9}}), doctor.Fault, "from n3 to n2 is stuck", "keep the data of n3"},
		"a stuck follower":                {stalls("cp", &kvpb.Stalls{PeerNs: map[string]int64{"n3": 12e9}}), doctor.Fault, "from n2 to n3 is stuck", "from n2 to n3 (delay, loss, MTU)"},
		"no commits":                      {stalls("cp", &kvpb.Stalls{CommitNs: 11e9, PeerNs: map[string]int64{"n1": 9e9, "n3": 9e9}}), doctor.Fault, "k group 2/0: the leader n2 commits nothing", "from n2 to n1 and n3"},
		"a stuck disk":                    {stalls("cp", &kvpb.Stalls{CommitNs: 6e9, DiskNs: 6e9}), doctor.Fault, "the disk of n2 has finished no write", "kernel log"},
		"brief stalls":                    {stalls("cp", &kvpb.Stalls{CommitNs: 7e9, DiskNs: 2e9, PeerNs: map[string]int64{"n3": 7e9}}), "", "", ""},
		"many restarts":                   {shows(1, "kv_node_ap_open_actors{group=\"3/0\"} 600\n"), doctor.Warning, "restarted 600 times", "remove the member"},
		"long tokens":                     {shows(1, "kv_node_ap_token_actors{group=\"3/0\"} 120\n"), doctor.Warning, "about 300 starts", "a majority"},
		"some restarts":                   {shows(1, "kv_node_ap_open_actors{group=\"3/0\"} 120\n"), "", "", ""},
		"a pause in replication":          {stalls("ap", &kvpb.Stalls{PeerNs: map[string]int64{"n3": 7e9}}), "", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			e := doctortest.Healthy(t)
			c.spoil(&e)
			d := doctor.Diagnose(e)
			if c.severity == "" {
				if !d.Healthy || len(d.Findings) != 0 {
					t.Errorf("%+v, want nothing", d.Findings)
				}
				return
			}
			if len(d.Findings) != 1 || d.Healthy != (c.severity == doctor.Warning) {
				t.Fatalf("%+v, want one %s", d.Findings, c.severity)
			}
			if f := d.Findings[0]; f.Severity != c.severity || !strings.Contains(f.What, c.says) || !strings.Contains(f.Try, c.try) {
				t.Errorf("%+v, want %s %q, try %q", f, c.severity, c.says, c.try)
			}
		})
	}
}

// Metrics that cannot be read are no finding: a node may have no admin address, or one that cannot
// be reached from here.
func TestDoctorListsNodesWithoutMetrics(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Metrics[0], e.Metrics[2] = nil, nil
	if d := doctor.Diagnose(e); !d.Healthy || len(d.Findings) != 0 || strings.Join(d.Unseen, " ") != "n1 n3" {
		t.Errorf("%+v", d)
	}
}

// After a recovery, the empty replica of a group may open before the one with the data.
func TestNoRecoveryIsAdvisedWhileReplicasOpen(t *testing.T) {
	e := doctortest.Healthy(t)
	g := &e.Keyspaces[slices.IndexFunc(e.Keyspaces, func(k clusterstate.Keyspace) bool { return k.Name == "orders" })].Groups[0]
	e.Nodes[0].State = clusterstate.Starting
	g.Leader, g.Placed, g.Members, g.Replicas = "", g.Members, nil, g.Replicas[1:]
	findings := fmt.Sprint(doctor.Diagnose(e).Findings)
	if !strings.Contains(findings, "n1 has not opened its replica") || strings.Contains(findings, "recover") {
		t.Error(findings)
	}
}

// The operator's machine may be the only one that cannot reach a leader.
func TestSilentLeaderThatOthersFollowIsNoOutage(t *testing.T) {
	for state, want := range map[string]string{clusterstate.Unreachable: "still follow it", clusterstate.Down: "no writes"} {
		e := doctortest.Healthy(t)
		g := &e.Keyspaces[1].Groups[0]
		e.Nodes[0].State, e.Nodes[0].Status = state, nil
		g.Leader, g.Replicas[0].Role, g.Replicas[1].Leader = "", clusterstate.Unreachable, "n1"
		if got := doctor.Diagnose(e).Findings[1].What; !strings.Contains(got, want) {
			t.Errorf("n1 is %s: %s", state, got)
		}
	}
}

func TestCopyOfAMigrationNeedsNoRepair(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Keyspaces[1].Name, e.Keyspaces[1].Groups[0].Leader = backup.MigrationName("carts"), ""
	if d := doctor.Diagnose(e); len(d.Findings) > 0 {
		t.Errorf("findings: %+v", d.Findings)
	}
}
