package main

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
)

const (
	oneProcess     = "cluster start -n 1 --name staging --dir data"
	plainProcess   = oneProcess + " --plain"
	threeProcesses = "cluster start -n 3 --name staging --dir data; keyspace create orders --mode cp"
	// recovery runs the commands around cluster recover that the manual describes.
	recovery = "node kill n1; cluster recover"
	// intoMe and intoN1 are flags of kvctl cert client and kvctl cert node.
	intoMe = " --ca data/_certs/ca --out me"
	intoN1 = " --ca data/_certs/ca --out data/_certs/nodes/n1"
)

// localCases need a cluster of processes. Their setup starts it.
var localCases = []adviceCase{
	// Clusters that are missing or stopped.
	{line: "cluster list", unselected: true, hint: "no clusters; `kvctl cluster start` creates one", fill: []string{"start", "start -n 1 --name staging"}},
	{line: "keyspace list", unselected: true, hint: "`kvctl cluster start`, or --seeds HOST:PORT", fill: []string{"start", "start -n 1 --name staging"}},
	{line: "keyspace list", hint: "`kvctl cluster start --name staging`", fill: []string{"start", "start -n 1"}},
	{setup: oneProcess, line: "use stating", unselected: true, hint: "`kvctl use staging`", then: "keyspace list"},
	{setup: oneProcess + "; cluster stop", line: "keyspace create orders --mode cp --timeout 1s", hint: "`kvctl cluster start --name staging`", then: "keyspace create orders --mode cp"},
	{setup: oneProcess + "; node pause n1", line: "cluster upgrade", hint: "kvctl cluster status, `kvctl cluster start`"},
	{setup: oneProcess + "; cluster stop", line: "cluster add", hint: "`kvctl cluster start --name staging`"},
	{
		line: "cluster stop --seeds 127.0.0.1:1", unselected: true, fill: []string{"NAME", "staging -n 1"}, then: "cluster stop",
		hint: "the machines where they run; `kvctl cluster start --name NAME` starts nodes that kvctl can control",
	},

	// Settings that a cluster keeps.
	{setup: oneProcess, line: "cluster start -n 2", hint: "`kvctl cluster start` without -n, or another --name", then: "keyspace list"},
	{setup: oneProcess, line: "cluster start --plain", hint: "`kvctl cluster start` without --plain, or another --name", then: "keyspace list"},
	{
		setup: oneProcess, line: "cluster start --port 21000", then: "keyspace list",
		hint: "`kvctl cluster start` without --port, another --name, or kvctl cluster destroy --name staging first",
	},
	{setup: oneProcess, line: "cluster start -n 1 --dir other", hint: "another --name, or `kvctl cluster destroy --name staging`", then: "cluster start -n 1 --name staging --dir other"},
	{
		setup: oneProcess, line: "cluster start --no-faults",
		hint: "warning: cluster staging was running without --no-faults, and still is; to change that, run `kvctl cluster stop --name staging` first",
	},
	{
		setup: threeProcesses + "; cluster stop; cluster start --no-faults", line: "net isolate n1",
		hint: "`kvctl cluster stop`, then `kvctl cluster start` without --no-faults",
	},
	{setup: plainProcess, line: "user add alice", hint: "nodes with --certs; on one machine `kvctl cluster secure`"},
	{setup: plainProcess, line: "cluster certs", hint: "`kvctl cluster secure --name staging`"},

	// Directories that were moved.
	{
		setup: oneProcess + "; cluster stop", fault: moveData, line: "cluster start", fill: []string{"DIR", "moved"},
		hint: "`kvctl cluster start --name staging --dir DIR` if it was moved, or else kvctl cluster destroy --name staging",
	},
	{setup: oneProcess, fault: moveData, line: "cluster start --dir moved", hint: "`kvctl cluster stop --name staging`, then this command again"},
	{
		setup: oneProcess + "; keyspace create orders --mode cp; cluster stop", line: "cluster start --name staging --dir copy", unselected: true,
		fault: func(term terminal) {
			term.check(os.CopyFS("copy", os.DirFS("data")))
			term.must("cluster start")
		},
		hint:  "`kvctl cluster stop --name staging`, then this command with another KV_HOME",
		after: func(term terminal) { term.env["KV_HOME"] = term.t.TempDir() },
		then:  "cluster start --name staging --dir copy; keyspace list", shows: "orders",
	},

	// A list of clusters that is damaged.
	{
		setup: oneProcess + "; keyspace create orders --mode cp", fault: damageRegistry, line: "keyspace list", shows: "orders",
		hint:   "move it away, stop the processes of the cluster's nodes, and `kvctl cluster start --dir DIR`",
		before: abandonRegistry, fill: []string{"DIR", "data"},
	},

	// Elections handle signals, so they cannot run in virtual time.
	{
		setup: oneProcess + "; keyspace create orders --mode cp", line: "elect --observe orders job --count=-1",
		hint: "`kvctl elect --observe KEYSPACE NAME --count 1`", fill: []string{"KEYSPACE NAME", "orders job"}, then: "elect --observe orders job --count 1",
	},

	// Nodes.
	{setup: oneProcess, line: "cluster remove n1 --yes", hint: "`kvctl cluster destroy`", then: "cluster list", shows: "no clusters"},
	{setup: oneProcess + "; node pause n1", line: "node start n1", hint: "warning: n1 does not run until `kvctl node resume n1`", then: "keyspace list"},
	{
		setup: oneProcess + "; node pause n1", line: "cluster add --timeout 1s", before: commands("node resume n1"), then: "doctor", shows: "2 nodes",
		hint: "`kvctl cluster logs n2`; then `kvctl node restart n2`; kvctl doctor says whether it can be removed",
	},
	{setup: threeProcesses + "; node pause n2", line: "doctor", hint: "`kvctl node resume n2`"},
	{
		setup: threeProcesses + "; node pause n2", line: "net heal", fill: []string{"net heal", "node resume n2; net heal"},
		hint: "warning: n2 does not respond, and keeps its clock skew if it has one; repeat `kvctl net heal` when it responds",
	},
	{
		setup: threeProcesses + "; cluster stop", line: "net delay n1->n2 1ms", fill: []string{"staging", "staging n1 n2 n3"}, then: "cluster status", shows: "injected faults",
		hint: "warning: no node runs, so no rule is in force; `kvctl node start` applies the rules, and kvctl cluster start drops them",
	},
	{
		setup: threeProcesses + "; cluster stop", line: "node restart n1 --timeout 2s", then: "put orders/k v",
		hint: "`kvctl node restart n2 n3`; a majority of the nodes must run",
	},
	{
		setup: threeProcesses + "; node kill n2", fault: loseFiles, line: "doctor", shows: "3 nodes",
		hint: "replace it: `kvctl cluster remove n2 --dead`, then `kvctl cluster add`",
	},

	{
		setup: "cluster start -n 3 --name staging --plain; net delay n1->n2 1ms", line: "doctor --seeds", unselected: true,
		hint: "`kvctl net heal --cluster NAME`, on the machine where the cluster was started", fill: []string{"NAME", "staging"}, then: "doctor",
	},

	// Users.
	{
		setup: oneProcess, line: "keyspace list --certs me", unselected: true, hint: "kvctl cert node or `kvctl cert client`, which write all files",
		fault: func(term terminal) { term.check(os.Mkdir("me", 0o700)) }, fill: []string{"client", "client admin --ca data/_certs/ca --out me"},
	},
	{
		setup: oneProcess + "; keyspace create orders --mode cp; user add alice", user: "alice", line: "keyspace alter orders --quota 1MiB",
		hint: "`kvctl role grant alice orders admin`, run by an administrator",
	},
	{
		setup: oneProcess + "; user add alice; cert client bob --ca data/_certs/ca --out bob", line: "keyspace list --certs bob",
		hint: "`kvctl user add bob`, run by an administrator",
	},
	{
		setup: oneProcess + "; user add alice; backup save b; cluster destroy --yes; " + oneProcess + "; user add alice; role grant alice '*' read",
		line:  "backup restore b", hint: "the restore without users (--users=false), or `kvctl user remove alice`",
	},
	{
		setup: oneProcess + "; user add alice; backup save b; cluster destroy --yes; " + oneProcess + "; cert client alice" + intoMe,
		line:  "backup restore b --certs me", unselected: true, hint: "the restore as a user of another name: `kvctl cert client NAME`",
		fill: []string{"NAME", "bob --ca data/_certs/ca --out bob"}, then: "backup restore b --certs bob; user list", shows: "alice",
	},

	// Certificates.
	{
		setup: oneProcess, fault: writeExpiredCertificate, line: "keyspace list --certs me", unselected: true,
		hint: "a new one: kvctl cert node or `kvctl cert client`", fill: []string{"client", "client alice" + intoMe},
	},
	{
		setup: oneProcess + "; cert node n1 --days 1" + intoN1, fault: func(term terminal) { term.await("doctor", "expires") },
		line: "doctor", unselected: true, fill: []string{"node", "node n1" + intoN1},
		hint: "the certificate expires on …: `kvctl cert node` writes a new one to …",
	},
	{
		setup: oneProcess + "; cert client alice" + intoMe, line: "cert rotate ca data/_certs/ca", unselected: true,
		hint: "Next, in this order: 1. Copy data/_certs/ca/ca.crt over the ca.crt of every node and client. They read it within seconds. " +
			"2. Issue new certificates for all of them with `kvctl cert node` and `kvctl cert client`. 3. `kvctl cert rotate ca data/_certs/ca --finish`",
		before: distributeCA,
		fill:   []string{"cert node", "cert node n1" + intoN1, "cert client", "cert client alice" + intoMe},
		after:  distributeCA, then: "keyspace list --certs me",
	},
	{
		setup: "cluster start -n 2 --name staging --dir data; cluster remove n2 --yes", line: "keyspace create orders --mode cp --certs data/_certs/nodes/n2",
		unselected: true, hint: "a certificate of `kvctl cert client`", fill: []string{"client", "client alice" + intoMe},
		then: "keyspace create orders --mode cp --certs me",
	},

	// A majority that is lost.
	{
		setup: oneProcess + "; cluster stop", fault: writeZeros, line: "cluster recover --from b", unselected: true,
		hint: "`kvctl node recover --data DIR --report FILE`", fill: []string{"DIR", "data/n1/data", "FILE", "n1.json"}, then: "cluster recover --from n1.json",
	},
	{
		setup: threeProcesses + "; keyspace create pairs --mode cp --groups 3 --replicas 2; node kill n2", line: "cluster remove n2 --dead --yes",
		// Until a leader notices that it has lost its majority, it can still remove its only follower.
		fault:  func(term terminal) { term.await("doctor", "quorum") },
		hint:   "; if they are permanently lost, keep their directories, and `kvctl cluster recover NODES`",
		before: commands("node kill n1 n3"), fill: []string{"NODES", "n1 n3"}, after: commands("node start n1 n3"), long: true,
	},
	{
		setup: threeProcesses + "; cluster stop; cluster recover n1 --yes; node start n1", line: "node start n2",
		hint: "stop the remaining nodes, and `kvctl cluster recover NODES` with all of them",
		before: func(term terminal) {
			term.await("doctor", "n2 is down: it exited with an error")
			term.must("cluster stop")
		},
		fill: []string{"NODES", "n1 n2"}, then: "node start n1 n2; put orders/k v --at n2",
	},
	{
		setup: threeProcesses + "; node kill n2 n3", line: "cluster recover n1 --yes", then: "cluster recover n1 --yes",
		hint: "`kvctl node kill n1`, if the majority of the cluster is really gone",
	},
	{
		setup: threeProcesses + "; node kill n2 n3", fault: func(term terminal) { term.await("doctor", "quorum") }, line: "doctor",
		fill: []string{"cluster recover", recovery, "NODES", "n1"}, then: "node start n1; put orders/k v",
		hint: "if the nodes that do not respond are permanently lost, keep their directories, and `kvctl cluster recover NODES`, " +
			"which loses the writes that only they have; with one node left, kvctl node recover does the same",
	},
}

func moveData(term terminal) { term.check(os.Rename("data", "moved")) }

func (term terminal) registryFile() string {
	return filepath.Join(term.env["KV_HOME"], "clusters", "staging.json")
}

// damageRegistry cuts off the entry of the cluster. It keeps the registry in the directory intact.
func damageRegistry(term terminal) {
	term.check(os.CopyFS("intact", os.DirFS(term.env["KV_HOME"])))
	term.check(os.Truncate(term.registryFile(), 10))
}

// abandonRegistry moves the damaged entry away, and stops the nodes, whose processes only the intact one knows.
func abandonRegistry(term terminal) {
	term.check(os.Rename(term.registryFile(), "damaged"))
	terminal{t: term.t, env: map[string]string{"KV_HOME": "intact"}}.must("cluster stop")
}

// distributeCA copies the certificates of the CA to the client me and to n1.
func distributeCA(term terminal) {
	trusted := textOfFile(term.t, "data/_certs/ca/ca.crt")
	for _, dir := range []string{"me", "data/_certs/nodes/n1"} {
		term.check(os.WriteFile(filepath.Join(dir, certs.CAFile), []byte(trusted), 0o600))
	}
}

func writeExpiredCertificate(term terminal) {
	term.check(certs.Create("data/_certs/ca", "me", certs.Issue{Name: "alice", Life: -time.Second}))
}

// loseFiles deletes the manifest of n2, so that the node refuses to start.
func loseFiles(term terminal) {
	term.check(filepath.WalkDir(filepath.Join("data", "n2"), func(path string, entry os.DirEntry, err error) error {
		if err == nil && strings.HasPrefix(entry.Name(), "MANIFEST") {
			return os.Remove(path)
		}
		return err
	}))
	if said, err := term.run("node start n2"); err == nil {
		term.t.Fatalf("n2 has started: %s", said)
	}
}

func TestHintsOfLocalClustersWork(t *testing.T) {
	linktest.Large(t)
	if runtime.GOOS == "windows" {
		t.Skip("the cases pause processes, and move directories that are in use")
	}
	for _, c := range localCases {
		t.Run(c.line, func(t *testing.T) {
			if c.long {
				linktest.Long(t)
			}
			term := localTerminal(t)
			defer term.destroy()
			user, said := c.provokeAndFollow(term)
			lines := strings.Split(cmp.Or(c.then, c.line), "; ")
			term.must(strings.Join(lines[:len(lines)-1], "; "))
			var after string
			for range polls(t) {
				var err error
				if after, err = user.run(lines[len(lines)-1]); err == nil && c.isSolved(after) {
					return
				}
			}
			t.Errorf("after the advice of\n%s\nthe output is\n%s", said, after)
		})
	}
}

// These hints have tests of their own.
const (
	pauseHint = "kvctl cluster start, which runs nodes as processes"
	joinHint  = "a certificate of kvctl cert node"
)

func TestJoinWithoutACertificateAdvisesOne(t *testing.T) {
	linktest.Large(t)
	term := localTerminal(t)
	term.must("cert ca ca; cert node n1 --ca ca --out n1")
	n1 := openNode(t, node.Config{Node: "n1", NewCluster: true, Network: node.Network{Certs: "n1", AcceptPlain: node.AcceptPlainClients}}).awaitReady(t)
	cfg := node.Config{
		Node: "n2", Join: []string{n1.Addr()}, Data: "n2-data",
		Network: node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0"},
	}
	plain, err := node.Open(cfg)
	term.check(err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := plain.Run(ctx); cli.Advice(err) != joinHint {
		t.Fatalf("%v; try: %s", err, cli.Advice(err))
	}
	term.must("cert node n2 --ca ca --out n2")
	cfg.Network.Certs = "n2"
	openNode(t, cfg).awaitReady(t)
}

func TestPauseInTheDemoAdvisesProcesses(t *testing.T) {
	linktest.Large(t)
	if runtime.GOOS == "windows" {
		t.Skip("it pauses a process")
	}
	if said, _ := startTerminal(t, localcluster.MemoryConfig{}).run("node pause n1"); !strings.Contains(said, "try: "+pauseHint) {
		t.Fatal(said)
	}
	term := localTerminal(t)
	defer term.destroy()
	term.must(oneProcess + "; node pause n1")
}

func TestDeniedWithTheSeedsOfALocalClusterAdvisesItsName(t *testing.T) {
	linktest.Large(t)
	admin := localTerminal(t)
	defer admin.destroy()
	admin.must(oneProcess + "; keyspace create orders --mode cp; user add alice; cert client alice --ca data/_certs/ca --out alice")
	line := "put orders/k v --certs alice --seeds " + strings.TrimSpace(admin.must("cluster seeds"))
	const grant = "role grant --cluster staging alice orders/k write"
	if said, _ := admin.run(line); !strings.Contains(said, "try: kvctl "+grant+",") {
		t.Fatal(said)
	}
	elsewhere := terminal{t: t, env: map[string]string{"KV_HOME": t.TempDir()}}
	if said, _ := elsewhere.run(line); !strings.Contains(said, "try: kvctl role grant --seeds ") {
		t.Errorf("on another machine: %s", said)
	}
	admin.must(grant + "; " + line)
}

// localTerminal returns a terminal in an empty directory, with an empty KV_HOME.
func localTerminal(t *testing.T) terminal {
	t.Chdir(t.TempDir())
	return terminal{t: t, env: map[string]string{"KV_HOME": t.TempDir()}}
}

// destroy destroys the cluster staging, if there is one.
func (term terminal) destroy() { _, _ = term.run("cluster destroy --name staging --yes") }
