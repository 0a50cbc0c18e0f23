package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// expect runs a line in a session of the shell, which may be nil. It returns the submatches of want in the output.
func expect(t *testing.T, c localcluster.Cluster, s *target.Session, line, want string) []string {
	t.Helper()
	a, stdout, stderr := quiet(nil)
	executeInShell(t.Context(), a.ui, c, s, strings.Fields(line))
	found := regexp.MustCompile(want).FindStringSubmatch(stdout.String() + stderr.String())
	if found == nil {
		t.Fatalf("%s: no match for %s in\n%s%s", line, want, stdout, stderr)
	}
	return found
}

func TestResultsAndHintsOfAPartition(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 3)
		run := func(line, want string) []string { t.Helper(); return expect(t, c, nil, line, want) }
		run("keyspace create carts --mode ap --conflict siblings", `1 group`)
		run("put orders/k v --w all", `w applies only to ap`)
		run("put carts/u milk --at n1 --w all --timeout 1m", `^ok, stored on 3 replicas\n$`)
		run("get carts/u --at n2 --explain", `served by n2, .* at version {n1: 1}\n`)
		run("get orders/k --level quorum --explain --timeout 1m", `level: strong, in place of quorum\n(.*\n)?up to date`)

		sides := run("net partition n1", `try: .*"(.*)"`)[1]
		run("net partition "+sides, `^Network partition: n1 \| n2, n3\.\n$`)
		run("put carts/u tea --at n1", `try: --context .* kvctl get KEYSPACE/KEY -o json`)
		context := run("get carts/u --at n1 -o json", `"context":"(.*?)"`)[1]
		run("put carts/u tea --at n1 --context "+context, `^ok, stored on n1 `)
		for _, read := range []string{"get carts/u", "get carts/u carts/v", "get carts/ --prefix", "scan carts", "ls carts", "conflicts carts"} {
			for _, level := range []string{"causal", "read-your-writes", "monotonic-reads"} {
				run(read+" --at n2 --level "+level, `warning: .* add --session`)
			}
		}
		run("get carts/u --at n2", `^milk\n$`)

		run("net skew n2 1s", `ahead`)
		time.Sleep(5 * time.Second)
		run("status", `injected faults: Network partition: n1 \| n2, n3\. The clock of n2 is off by 1s`)
		run("status", `^(.{0,100}\n)+$`)
		run("net heal", `^Network healed`)

		run("node kill n3", `killed`)
		run("node start n1 n3", `n3 running`)
		run("get carts/u --at n1 --explain", `{n1: 2}`) // a restart would have given n1 another actor
	})
}

func TestShellKeepsOneSession(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c, session := inMemory(t, 3), new(target.Session)
		for _, step := range [][2]string{
			{"keyspace create carts --mode ap --conflict siblings", ``},
			{"keyspace create tags --mode ap --conflict set", ``},
			{"set add tags/k a", `^ok`},
			{"get tags/k", `^a\n`},
			{"set add tags/k b", `^ok`},
			{"delete tags/k", `^ok`},
			{"get tags/k", `is absent`},
			{"put carts/u milk --at n1 --w all --timeout 1m", `^ok`},
			{"net isolate n1", ``},
			{"put carts/u tea --at n1", `^ok`},
			{"get carts/u --at n1 --level read-your-writes", `^tea\n$`},
			{"get carts/u --at n2 --level read-your-writes", `(?s)SessionUnreachable.*or try: new-session`},
			{"get carts/u --at n2 --level eventual", `^milk\n$`},
			{"net heal", ``},
			{"get orders/k --at n1 --timeout 1m", `is absent`},
			{"keyspace delete carts --yes", `is deleted`},
			{"keyspace create carts --mode ap --conflict siblings", `1 group`},
			{"get carts/u --timeout 1m", `is absent`}, // replaces the context of the deleted keyspace
			{"put carts/u tea --timeout 1m", `^ok`},
		} {
			expect(t, c, session, step[0], step[1])
		}
	})
}

func TestExplainedVersionNamesARestartedNode(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for the goroutines of closed connections
		c := inMemory(t, 3)
		run := func(line, want string) { t.Helper(); expect(t, c, nil, line, want) }
		restart := func(want string) {
			t.Helper()
			run("node restart n3", `restarted`)
			for range 30 { // the earlier actor is closed meanwhile
				time.Sleep(time.Second)
				run("get carts/u --at n2 --explain", `at version `+want+`\n`)
			}
		}
		run("keyspace create carts --mode ap --conflict siblings", `1 group`)
		run("put carts/u tea --at n1 --blind --w all", `^ok`)
		run("put carts/u jam --at n3 --blind --w all", `^ok`)
		restart(`{n1: 1, n3: 1}`)
		restart(`{n1: 1, n3: 1}`)
		run("put carts/u ham --at n3 --blind --w all", `^ok`)
		restart(`{n1: 1, n3: 1, n3 \(2\): 1}`)

		for range 20 {
			run("put carts/other v --at n3 --blind --w all", `^ok`)
			run("node restart n3", `restarted`)
			time.Sleep(15 * time.Second)
		}
		run("get carts/u --at n2 --explain", `at version {.*n3.*}, plus writes from before earlier restarts\n`)
	})
}
