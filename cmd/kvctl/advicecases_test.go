package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

var (
	threeNodes = localcluster.MemoryConfig{Nodes: 3}
	withUsers  = localcluster.MemoryConfig{Certs: true}
	upgrading  = localcluster.MemoryConfig{OldFormat: true}
)

// The advice of doctor for faults of nodes and links is followed by TestDoctorOutput.
var adviceCases = []adviceCase{
	// Commands that were meant differently.
	{setup: "put orders/eu/1 v", line: "del --prefix=orders/eu/", hint: "`kvctl delete orders --prefix eu/`", then: "scan orders", shows: "0 keys"},
	{setup: "put orders/eu/1 v", line: "delete orders/eu --prefix=1", hint: "`kvctl delete orders --prefix P`", fill: []string{" P", " eu/"}, then: "scan orders", shows: "0 keys"},
	{line: "get orders/eu --keys-only", hint: "`kvctl get orders/eu --prefix --keys-only`", then: "get orders/eu --prefix --keys-only"},
	{line: "get --prefix orders/eu --raw", hint: "`kvctl scan orders --prefix eu`", then: "scan orders"},
	{line: "set orders/k v", hint: "`kvctl put orders/k VALUE`", then: "get orders/k", shows: "VALUE"},
	{line: "put orders/k", hint: "`kvctl put KEYSPACE/KEY VALUE`", fill: []string{"KEYSPACE/KEY", "orders/k"}, then: "get orders/k", shows: "VALUE"},
	{setup: "put orders/k v", line: "ttl orders/k 1h", hint: "`kvctl ttl set orders/k TTL`, to change it", fill: []string{"TTL", "1h"}, then: "ttl orders/k", shows: "59m"},
	{setup: "keyspace create carts --mode ap --conflict siblings", line: "conflicts carts/u1", hint: "`kvctl conflicts carts --prefix u1`", then: "conflicts carts"},

	// Keys.
	{line: "get orders/k", hint: "`kvctl put orders/k VALUE`", shows: "VALUE"},
	{setup: "keyspace create hits --mode ap --conflict counter", line: "get hits/k", hint: "`kvctl incr hits/k`", shows: "1"},
	{setup: "keyspace create tags --mode ap --conflict set", line: "get tags/k", hint: "`kvctl set add tags/k MEMBER`", shows: "MEMBER"},
	{setup: "keyspace create users --mode ap --conflict map", line: "get users/k", hint: "`kvctl map put users/k FIELD VALUE`", shows: "FIELD"},
	{
		setup: "keyspace create tags --mode ap --conflict set", line: "put tags/k v", hint: "`kvctl set add`, which adds a member",
		fill: []string{"staging", "staging tags/k blue"}, then: "get tags/k", shows: "blue",
	},
	{
		setup: "keyspace create users --mode ap --conflict map", line: "put users/k v", hint: "`kvctl map put`, which sets a field",
		fill: []string{"staging", "staging users/k town Oslo"}, then: "get users/k", shows: "Oslo",
	},
	{
		setup: "keyspace create many --mode cp --groups 2", line: "lease grant many 60s --key k",
		hint: "(its keys are deleted in …, unless you renew it: `kvctl lease keepalive many …`)", then: "sleep; sleep; lease list many", shows: "1 lease",
	},
	{line: "watch orders/k --since AQID --timeout 1s", hint: "--from with the last seen revision plus one, in place of --since", then: "watch orders/k --from 1 --timeout 1s"},
	{
		cluster: threeNodes, fault: failDuringBench, line: "bench orders --rate 2 --clients 2 --time 20s", before: commands("node start n2 n3; sleep"), long: true,
		hint: "warning: temporary keys may remain: […] try: `kvctl delete orders --prefix …`", then: "scan orders", shows: "0 keys",
	},

	// Keyspaces.
	{line: "put stock/k v", hint: "`kvctl keyspace list`, or `kvctl keyspace create stock --mode cp`"},
	{
		setup: "keyspace delete orders --yes", line: "keyspace list", hint: "no keyspaces; `kvctl keyspace create NAME --mode cp` makes one",
		fill: []string{"NAME", "stock"}, shows: "stock",
	},
	{line: "keyspace create orders --mode ap", hint: "another name, or `kvctl keyspace delete orders`"},
	{line: "keyspace alter orders --replicas 2", hint: "`kvctl cluster add` first, or fewer replicas"},
	{setup: "keyspace alter orders --read-only", line: "put orders/k v", hint: "`kvctl keyspace alter orders --read-only=false`"},
	{
		setup: "put orders/k v; keyspace alter orders --read-only", line: "delete orders --prefix k --yes",
		hint: "`kvctl keyspace alter orders --read-only=false`", shows: "1 key deleted",
	},
	{setup: fullQuota, line: "put orders/more v", hint: "delete keys, or `kvctl keyspace alter orders --quota 2MiB`"},
	{setup: fullQuota, line: "cluster status", hint: "orders has reached its quota of … KiB, and rejects new data; delete keys, or `kvctl keyspace alter orders --quota 2MiB`"},
	{
		setup: "put orders/k v", line: "keyspace alter orders --groups 2 --yes",
		hint: "older backups may no longer restore in place, so save a new one: `kvctl backup save orders.backup`", then: "backup verify orders.backup",
	},
	{
		setup: "keyspace create hits --mode ap --conflict counter; incr hits/k 42", line: "keyspace alter hits --mode cp --yes",
		hint: "`kvctl export`, and import the converted values into a new cp keyspace", fill: []string{"staging", "staging hits rows.csv"},
		after: commands("keyspace create copy --mode cp; import copy rows.csv"), then: "get copy/k", shows: "42",
	},
	{
		cluster: threeNodes, fault: beginMigration, line: "keyspace alter orders --groups 3 --yes",
		hint:  "wait until that has finished, or abort it with `kvctl keyspace delete migrating-orders-…`",
		after: commands("net heal"),
	},

	// Backups and snapshots.
	{
		setup: "put orders/k v; backup save b", line: "backup restore b --keyspace orders",
		hint: "--keyspace orders --as NAME to restore next to it, a new cluster, only other keyspaces of the backup, or `kvctl keyspace delete orders`",
	},
	{
		setup: "put orders/k v; snapshot save orders s; keyspace delete orders --yes", line: "snapshot restore s --yes",
		hint: "`kvctl keyspace create orders --mode cp --groups 1`, then restore again",
	},
	{
		setup: "snapshot save orders s; keyspace create many --mode cp --groups 2", line: "snapshot restore s many --yes",
		hint: "`kvctl keyspace create NAME --mode cp --groups 1`, then restore into that keyspace with --from-anywhere",
		fill: []string{"NAME", "copy"}, then: "snapshot restore s copy --from-anywhere --yes",
	},
	{
		setup: "keyspace create tags --mode ap --conflict set; set add tags/k blue; export tags rows.jsonl", line: "import orders rows.jsonl",
		hint: "`kvctl keyspace create NAME --mode ap --conflict set`", fill: []string{"NAME", "copy"}, then: "import copy rows.jsonl",
	},
	{
		setup: "keyspace create notes --mode ap; put notes/k v", line: "snapshot save notes s", hint: "`kvctl backup`, which saves and restores both modes",
		unselected: true, fill: []string{"backup", "backup save b"}, then: "backup verify b", shows: "notes",
	},
	{
		setup: "put orders/k v; backup save b; keyspace delete orders --yes", line: "snapshot restore b --yes",
		hint: "kvctl backup verify or `kvctl backup restore`", fill: []string{"staging", "staging b"}, then: "get orders/k",
	},
	{
		setup: "put orders/k v; snapshot save orders s; delete orders/k", line: "backup restore s",
		hint: "kvctl snapshot verify or `kvctl snapshot restore`", fill: []string{"staging", "staging s"}, then: "get orders/k",
	},
	{
		setup: "put orders/k v; export orders rows.jsonl; delete orders/k", line: "backup restore rows.jsonl",
		hint: "`kvctl import`, which reads exports and tables", fill: []string{"staging", "staging orders rows.jsonl"}, then: "get orders/k",
	},
	{
		fault: writeZeros, line: "backup restore b", hint: "a file of `kvctl backup save`",
		fill: []string{"staging", "staging saved; keyspace delete orders"}, then: "backup restore saved",
	},
	{
		setup: "put orders/k v; snapshot save orders s; delete orders/k", fault: writeZeros, line: "import orders b",
		hint: "JSON lines, CSV or TSV; for a snapshot, `kvctl snapshot restore`", fill: []string{"staging", "staging s"}, then: "get orders/k",
	},
	{
		cluster: threeNodes, setup: "keyspace create carts --mode ap --conflict siblings; keyspace create copy --mode ap --conflict siblings",
		fault: exportTooManySiblings, line: "import copy rows.jsonl", hint: "`kvctl conflicts resolve`, before the export",
		fill: []string{"staging", "staging carts/k merged"}, then: "export carts new.jsonl; import copy new.jsonl; get copy/k", shows: "merged",
	},
	{
		setup: exported, fault: compressRows, line: "import orders rows.gz",
		hint: "`gunzip <FILE | kvctl import KEYSPACE -`", fill: []string{"FILE", "rows.gz", "KEYSPACE", "orders"}, then: "get orders/k",
	},
	{
		setup: exported, fault: compressRows, line: "import orders rows.zst",
		hint: "`zstd -dc FILE | kvctl import KEYSPACE -`", fill: []string{"FILE", "rows.zst", "KEYSPACE", "orders"}, then: "get orders/k",
	},

	// Certificates.
	{
		setup: "cert ca ca; cert rotate ca ca", line: "cert rotate ca ca", unselected: true,
		hint: "`kvctl cert rotate ca ca --finish`, once all nodes and clients have new certificates",
	},

	// Nodes.
	{cluster: threeNodes, setup: "node kill n2 n3; sleep", line: "keyspace create stock --mode cp", hint: "`kvctl node start n2 n3`"},
	{cluster: threeNodes, setup: "node kill n2; sleep", line: "put orders/k v --at n2", hint: "`kvctl node start n2`, or the same without --at"},
	{
		cluster: threeNodes, setup: "node drain n2", line: "node transfer-leader orders n2",
		hint: "another node, or `kvctl node restart n2`",
	},
	{
		cluster: threeNodes, line: "node drain n2", hint: "n2 is drained: … … handed over; it leads again after `kvctl node restart n2`",
		then: "node transfer-leader orders n2",
	},
	{cluster: threeNodes, setup: "node kill n2; sleep", line: "cluster add n2", hint: "another name, or `kvctl node restart n2`", then: "doctor"},
	{cluster: threeNodes, setup: "net isolate n1", line: "cluster status", hint: "`kvctl net heal`"},
	{cluster: threeNodes, setup: "cluster add", line: "cluster remove", hint: "`kvctl cluster remove NODE`", fill: []string{"NODE", "n4"}, then: "doctor", shows: "3 nodes"},
	{cluster: threeNodes, setup: "cluster remove n3 --yes; sleep", line: "doctor", hint: "`kvctl cluster add`, or kvctl keyspace alter orders --replicas 2"},
	{cluster: threeNodes, setup: "cluster remove n3 --yes; sleep", line: "doctor", hint: "kvctl cluster add, or `kvctl keyspace alter orders --replicas 2`"},
	{
		cluster: threeNodes, setup: slowRemoval, line: "cluster remove n3 --yes --timeout 1s",
		hint: "`kvctl cluster remove n3` again, to wait for it", then: "net heal; sleep; doctor", shows: "3 nodes",
	},
	{
		cluster: threeNodes, setup: slowRemoval, fault: beginRemoval, line: "doctor",
		hint: "; `kvctl cluster remove n3 --cancel` lets it stay", then: "net heal; sleep; doctor", shows: "4 nodes",
	},
	{cluster: threeNodes, setup: "cluster add", line: "cluster remove n3 --dead --yes", hint: "`kvctl cluster remove n3`", then: "doctor", shows: "3 nodes"},
	{
		cluster: threeNodes, setup: "cluster add; sleep; node kill n3; sleep", line: "cluster remove n3 --yes",
		hint: "`kvctl node restart n3`; if it is permanently lost, kvctl cluster remove n3 --dead",
	},
	{
		cluster: threeNodes, setup: "cluster add; sleep; node kill n3; sleep", line: "doctor",
		hint: "if it is permanently lost, `kvctl cluster remove n3 --dead`", shows: "3 nodes",
	},
	{
		cluster: threeNodes, fault: strandRemovals, line: "doctor", hint: "`kvctl cluster add`, or kvctl cluster remove --cancel",
		after: forgetRemoved, then: "keyspace alter orders --replicas 1; get orders/k; doctor", shows: "1 node",
	},
	{cluster: threeNodes, fault: strandRemovals, line: "doctor", hint: "kvctl cluster add, or `kvctl cluster remove --cancel`", shows: "3 nodes"},
	{setup: pausedBalancing, line: "doctor", hint: "`kvctl cluster balance resume`"},
	{
		cluster: threeNodes, setup: lostGroup, line: "doctor", then: "keyspace show stock; scan stock",
		hint: "kvctl keyspace recover stock --from FILE, or without a backup `kvctl keyspace recover stock --empty`",
	},
	{
		cluster: threeNodes, setup: lostGroup, line: "cluster remove n2 --dead --yes", fill: []string{"FILE", "b"}, then: "scan stock", shows: "1 key",
		hint: "bring back one of its members; if they are permanently lost, keep their directories, and " +
			"`kvctl keyspace recover stock --from FILE`, or without a backup kvctl keyspace recover stock --empty",
	},

	// An upgrade that is not finished.
	{cluster: upgrading, line: "cluster status", hint: "when all nodes run this release: `kvctl cluster upgrade`"},
	{cluster: upgrading, line: "doctor", hint: "`kvctl cluster upgrade`, once all nodes run this release and you will not need to downgrade"},
	{
		cluster: upgrading, line: "cluster upgrade --dry-run",
		hint: "all nodes are ready; `kvctl cluster upgrade` raises the cluster to version …, after which you cannot downgrade",
	},
	{
		cluster: localcluster.MemoryConfig{Nodes: 3, OldFormat: true}, setup: "node kill n2; sleep", line: "cluster upgrade --yes",
		hint: "; then `kvctl cluster upgrade` again", fill: []string{"cluster upgrade", "node start n2; sleep; cluster upgrade"},
	},

	// Users.
	{cluster: withUsers, setup: "user add alice", user: "alice", line: "put orders/k v", hint: "`kvctl role grant alice orders/k write`, run by an administrator"},
	{
		cluster: withUsers, line: "user add alice", hint: "alice is a user; `kvctl role grant alice KEYSPACE/PREFIX read,write` grants permissions",
		fill: []string{"KEYSPACE/PREFIX", "orders/eu/"}, then: "role list", shows: "orders/eu/",
	},
	{
		cluster: withUsers, line: "user add alice --role readers", hint: "`kvctl role grant readers KEYSPACE/PREFIX read`",
		fill: []string{"KEYSPACE/PREFIX", "orders/eu/"},
	},
	{cluster: withUsers, setup: "user add alice", line: "role grant alice orders faults", hint: "`kvctl role grant alice '*' faults`", then: "role list", shows: "faults"},
	{cluster: withUsers, setup: "user add alice", line: "role grant alice orders/eu/ admin", hint: "`kvctl role grant alice orders admin`", then: "role list", shows: "orders"},
	{
		cluster: withUsers, setup: "user add alice", line: "role grant readers orders read", fill: []string{"NAME", "bob"},
		hint: "there is no user readers, and no user has this role yet; `kvctl user add NAME --role readers` assigns it",
	},
	{
		cluster: withUsers, setup: "user add alice", line: "role revoke admin '*'", fill: []string{"NAME", "alice"},
		hint: "`kvctl role grant NAME '*' admin` for another user first",
	},
	{
		cluster: withUsers, setup: "user add alice; role grant alice orders/eu/ write", user: "alice", line: "scan orders --prefix eu/",
		hint: "`kvctl role grant alice orders/eu/ read,write`, run by an administrator", then: "put orders/eu/1 v; scan orders --prefix eu/",
	},
	{
		cluster: withUsers, setup: mostTokens, fault: outgrowBackups, line: "backup save b --overwrite", long: true,
		hint: "`kvctl user token NAME --revoke ID`, for tokens that are not in use", lookUp: allTokens,
	},
	{cluster: withUsers, setup: mostTokens, line: "user token alice", hint: "`kvctl user token alice --revoke ID`", lookUp: firstToken},
}

var (
	fullQuota  = "keyspace alter orders --quota 1KiB; put orders/k " + strings.Repeat("x", 2000) + "; sleep"
	mostTokens = "user add alice" + strings.Repeat("; user token alice", 100)
	lostGroup  = "keyspace create stock --mode cp --groups 3 --replicas 1; put stock/k v; backup save b; node kill n2; sleep"
)

const (
	exported        = "put orders/k v; export orders rows.jsonl; delete orders/k"
	pausedBalancing = "keyspace create many --mode cp --groups 4; cluster balance pause; cluster add; sleep"
	// slowRemoval delays the node that must take the replicas of n3.
	slowRemoval = "keyspace create many --mode cp --groups 8; cluster balance pause; cluster add; sleep; net delay n4->n1,n2,n3 200ms"
)

func beginRemoval(term terminal) {
	if said, err := term.run("cluster remove n3 --yes --timeout 1s"); err == nil {
		term.t.Fatalf("the removal is finished: %s", said)
	}
}

// writeZeros writes the file b, which has no known format.
func writeZeros(term terminal) { term.check(os.WriteFile("b", make([]byte, 101), 0o600)) }

// failDuringBench kills the majority while a measurement runs.
func failDuringBench(term terminal) {
	time.AfterFunc(15*time.Second, func() {
		if said, err := term.run("node kill n2 n3"); err != nil {
			term.t.Error(said)
		}
	})
}

// beginMigration leaves a change of the groups of orders running on a slow network.
func beginMigration(term terminal) {
	for i := range 20 {
		term.must(fmt.Sprintf("put orders/k%d %s", i, strings.Repeat("x", 100_000)))
	}
	term.check(term.nodes.SetFaults(term.t.Context(), []link.Rule{{From: link.Any, To: link.Any, Bandwidth: 100_000}}))
	var migration sync.WaitGroup
	term.t.Cleanup(migration.Wait)
	migration.Go(func() {
		if said, _ := term.run("keyspace alter orders --groups 2 --yes"); !strings.Contains(said, "its copy was deleted") {
			term.t.Errorf("the migration was not aborted: %s", said)
		}
	})
	term.await("keyspace list", "migrating-orders")
}

// exportTooManySiblings exports a key to which both sides of a network partition have added values.
func exportTooManySiblings(term terminal) {
	term.must("net isolate n1")
	for i := range 33 {
		term.must(fmt.Sprintf("put carts/k a%d --blind --w local --at n1; put carts/k b%[1]d --blind --w local --at n2", i))
	}
	term.must("net heal; sleep; export carts rows.jsonl")
}

// strandRemovals begins to remove all nodes in favor of n4, which is lost before it has a replica.
func strandRemovals(term terminal) {
	term.nodes.SetDiskSize("n4", 1<<20)
	term.must("put orders/k v; cluster add")
	for _, node := range []string{"n1", "n2", "n3"} {
		if said, err := term.run("cluster remove " + node + " --timeout 2s"); !errors.Is(err, store.Unknown) {
			term.t.Fatalf("the removal of %s is not in progress: %s", node, said)
		}
	}
	term.must("node kill n4; sleep; cluster remove n4 --dead --yes; sleep")
}

// forgetRemoved waits until n1, n2 and n3 have left the cluster, and takes them off its list.
func forgetRemoved(term terminal) {
	term.must("sleep; sleep")
	for _, node := range []string{"n1", "n2", "n3"} {
		if err := term.nodes.Ended(node); !errors.Is(err, store.Denied) {
			term.t.Fatalf("%s has not left: %v", node, err)
		}
		term.must("cluster remove " + node + " --dead")
	}
}

// outgrowBackups adds grants until the users and roles no longer fit in a backup. The last one is smaller than 100 tokens.
func outgrowBackups(term terminal) {
	admin, err := term.nodes.Admin("n1")
	term.check(err)
	const prefixSize = 4000
	for i := 0; ; i++ {
		keys := &kvpb.KeyRange{Keyspace: "orders", Prefix: fmt.Sprintf("%0*d", prefixSize, i), Rights: []string{"read"}}
		_, err := admin.Grant(term.t.Context(), &kvpb.GrantRequest{Role: fmt.Sprint("r", i/10), Range: keys})
		term.check(err)
		if i > protocol.MaxMessage/prefixSize*99/100 {
			if _, err := term.run("backup save b --overwrite"); err != nil {
				return
			}
		}
	}
}

var tokenID = regexp.MustCompile(`\b[0-9a-f]{8}\b`)

// allTokens repeats a revocation for each token of user list.
func allTokens(term terminal) []string {
	return []string{"NAME", "alice", "ID", strings.Join(tokenID.FindAllString(term.must("user list"), -1), "; user token alice --revoke ")}
}

// firstToken puts the first token of user list in the place of ID.
func firstToken(term terminal) []string {
	return []string{"ID", tokenID.FindString(term.must("user list"))}
}

// compressRows writes rows.jsonl to rows.gz and rows.zst.
func compressRows(term terminal) {
	var gz, zst bytes.Buffer
	encoder, err := zstd.NewWriter(&zst)
	term.check(err)
	for _, w := range []io.WriteCloser{gzip.NewWriter(&gz), encoder} {
		_, err := io.WriteString(w, textOfFile(term.t, "rows.jsonl"))
		term.check(errors.Join(err, w.Close()))
	}
	term.check(errors.Join(os.WriteFile("rows.gz", gz.Bytes(), 0o600), os.WriteFile("rows.zst", zst.Bytes(), 0o600)))
}

// decompress returns the output of "gunzip <FILE" or "zstd -dc FILE". The tests of this module start no other programs.
func (term terminal) decompress(command string) string {
	var plain io.Reader
	var err error
	if file, ok := strings.CutPrefix(command, "gunzip <"); ok {
		plain, err = gzip.NewReader(strings.NewReader(textOfFile(term.t, file)))
	} else {
		file = strings.TrimPrefix(command, "zstd -dc ")
		plain, err = zstd.NewReader(strings.NewReader(textOfFile(term.t, file)), zstd.WithDecoderConcurrency(1))
	}
	term.check(err)
	text, err := io.ReadAll(plain)
	term.check(err)
	return string(text)
}
