package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// These tests open what the releases have stored. tools/fixtures/README.md describes the files.

// In the directories, n3 lags behind and has ap writes that no other node has. n1 has acknowledged a transaction that
// n2 has not applied.
func TestDirectoriesOfReleasesOpen(t *testing.T) {
	for name, nodes := range map[string][]string{"all nodes": {"n1", "n2", "n3"}, "n1 never returns": {"n2", "n3"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withEachFixture(t, func(t *testing.T, f *fixture) {
				term := terminal{t: t, cluster: f.reopen(t, nodes)}
				if len(nodes) < 3 { // a keyspace in memory waits for all its members after a restart
					f.outputs = slices.DeleteFunc(f.outputs, func(o output) bool { return o.command == "scan cache" })
				}
				time.Sleep(5 * time.Second) // for the elections
				for _, node := range nodes {
					f.awaitReplicas(term, node)
				}
				f.expect(term, "keyspace", "scan", "lease", "user", "role")
				f.checkTokens(term, nodes)
				f.checkSession(term, nodes)
				f.checkLock(term)
				checkWrites(term, nodes)
				term.must("snapshot restore " + f.quoted("ledger.snap") + " --yes")
				f.expect(term, "scan ledger", "lease list ledger")
			})
		})
	}
}

// awaitReplicas waits until each replica at a node has the expected keys.
func (f *fixture) awaitReplicas(term terminal, node string) {
	term.t.Helper()
	for _, scan := range f.outputsOf("scan") {
		local := output{scan.command + " --level eventual --at " + node, scan.rows}
		for end := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
			summary, err := local.compare(term)
			if server, ok := summary["node"]; ok && server != node { // a scan of several groups names no node
				err = fmt.Errorf("%v has served %s", server, local.command)
			}
			if err == nil {
				break
			}
			if time.Now().After(end) {
				term.t.Fatal(err)
			}
		}
	}
}

// checkTokens checks that alice has her permissions with her token, and none with the revoked one.
func (f *fixture) checkTokens(term terminal, nodes []string) {
	if !f.has("token") {
		return
	}
	with := func(file string) terminal {
		token, err := os.ReadFile(f.path(file))
		term.check(err)
		cluster := *term.cluster.(*reopened)
		cluster.token = string(token)
		return terminal{t: term.t, cluster: &cluster}
	}
	for _, node := range nodes {
		with("token").prints("get orders/eu/1 --at "+node, "paid\n")
		with("token").fails("get orders/1 --at "+node, "Denied")
		with("revoked-token").fails("get orders/eu/1 --at "+node, "Unauthenticated")
	}
}

func (f *fixture) checkSession(term terminal, nodes []string) {
	for _, node := range nodes {
		flags := " --level causal --at " + node + " --session " + f.quoted("session")
		term.prints("get orders/1"+flags, "paid\n")
		term.prints("get carts/1"+flags, "coffee\n")
	}
}

// checkLock checks that the lock is still held, if its holder had kept it until it was killed.
func (f *fixture) checkLock(term terminal) {
	isHolder := func(row map[string]any) bool { return strings.HasPrefix(row["key"].(string), "lock/") }
	if slices.ContainsFunc(f.outputsOf("scan ledger")[0].rows, isHolder) {
		term.fails("lock ledger deploy --try", "Conflict")
	}
}

// checkWrites checks that writes at each node continue from the stored data.
func checkWrites(term terminal, nodes []string) {
	for i, node := range nodes {
		at := " --at " + node
		term.prints("incr orders/count 1"+at, fmt.Sprintln(8+i))
		term.must("incr visits/home 10000" + at + "; set add tags/1 " + node + at + "; put carts/1 " + node + at + "; put ledger/last " + node + at)
		term.prints("get carts/1 --level quorum", node+"\n")
		term.prints("get ledger/last", node+"\n")
	}
	term.prints("get visits/home --level quorum", fmt.Sprintln(4321+10000*len(nodes)))
	term.prints("set show tags/1 --level quorum", "blue\ngreen\n"+strings.Join(nodes, "\n")+"\n")
	lease, _, _ := strings.Cut(term.must("lease grant jobs 1h"), "\n") // its revisions have skipped to the clock
	term.must("put jobs/leased v --lease " + lease)
	siblings := parseRows(term.must("get drafts/1 --level quorum -o json"))[0]
	term.must(fmt.Sprint("put drafts/1 merged --context ", siblings["context"]))
	term.prints("get drafts/1 --level quorum", "merged\n")
}

func TestBackupsAndExportsOfReleasesOpen(t *testing.T) {
	t.Parallel()
	withEachFixture(t, func(t *testing.T, f *fixture) {
		term := startTerminal(t, localcluster.MemoryConfig{Certs: true})
		term.fails("get orders/1 --level causal --session "+f.quoted("session"), "TokenMismatch")
		term.must("keyspace delete orders --yes; keyspace create copy --mode cp")
		term.must("snapshot restore " + f.quoted("ledger.snap") + " copy --from-anywhere --yes")
		f.expectIn(term, "ledger", "copy")
		if !f.has("backup") {
			return
		}
		term.must("backup verify " + f.quoted("backup") + "; backup restore " + f.quoted("backup"))
		for _, show := range f.outputsOf("keyspace show") {
			keyspace := show.rows[0]
			name, flags := keyspace["name"].(string), fmt.Sprint(" --mode ", keyspace["mode"])
			if keyspace["mode"] == "ap" {
				flags += fmt.Sprint(" --conflict ", keyspace["conflict"])
			}
			f.expectIn(term, name, name)
			term.must("keyspace create imported-" + name + flags + "; import imported-" + name + " " + f.quoted(name+".jsonl"))
			got, want := parseRows(term.must("export imported-"+name)), parseRows(textOfFile(t, f.path(name+".jsonl")))
			if !slices.EqualFunc(got, want, func(g, w map[string]any) bool { return matches("", g, w) && matches("", w, g) }) {
				t.Errorf("the import of %s has\n%.2000s\nwant\n%.2000s", name, fmt.Sprint(got), fmt.Sprint(want))
			}
		}
		for _, list := range f.outputsOf("user", "role") {
			list.expectAmongMore(term)
		}
	})
}

func TestHistoriesOfReleasesKeepTheirVerdicts(t *testing.T) {
	t.Parallel()
	withEachFixture(t, func(t *testing.T, f *fixture) {
		term := terminal{t: t}
		f.expect(term, "check replay")

		// With the first writes marked as failed, the histories in which others saw these writes must fail.
		failed := 0
		reports, err := os.ReadDir(f.path("reports"))
		term.check(err)
		for _, report := range reports {
			history := textOfFile(t, f.path("reports/"+report.Name()+"/history.jsonl"))
			term.check(os.WriteFile(f.path("wrong.jsonl"), []byte(strings.Replace(history, `"outcome":"ok"`, `"outcome":"fail"`, 50)), 0o600))
			if said, _ := term.run("check replay -o json " + f.quoted("wrong.jsonl")); strings.HasPrefix(said, `{"verdict":"fail"`) {
				failed++
			}
		}
		if failed == 0 {
			t.Error("no history fails although reads return the values of failed writes")
		}
	})
}

func TestExperimentsAndHomeworkOfReleasesKeepTheirResults(t *testing.T) {
	t.Parallel()
	withEachFixture(t, func(t *testing.T, f *fixture) {
		term := terminal{t: t}
		lessons, err := os.ReadDir(f.path("lessons"))
		term.check(err)
		for _, lesson := range lessons {
			term.must("lab verify " + f.quoted("lessons/"+lesson.Name()))
		}
		for _, run := range f.outputsOf("lab run") {
			output{run.command + " --report=", run.rows}.expect(term)
		}
		for _, grade := range f.outputsOf("lab grade") {
			output{grade.command + " --csv " + f.quoted("grades.csv"), grade.rows}.expect(term)
		}
	})
}

// withEachFixture runs a test for each release, in virtual time that begins an hour after its nodes were killed. So
// TTLs and certificates never expire.
func withEachFixture(t *testing.T, test func(*testing.T, *fixture)) {
	archives, err := filepath.Glob("testdata/releases/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("found no fixtures: %v", err)
	}
	for _, archive := range archives {
		base := strings.TrimSuffix(archive, ".tar.gz")
		t.Run(filepath.Base(base), func(t *testing.T) {
			t.Parallel()
			f := openFixture(t, base)
			linktest.Bubble(t, func(t *testing.T) {
				time.Sleep(time.Until(f.killed.Add(downtime)))
				test(t, f)
			})
		})
	}
}

// expect checks the outputs of the commands that begin with one of the prefixes.
func (f *fixture) expect(term terminal, prefixes ...string) {
	term.t.Helper()
	for _, o := range f.outputsOf(prefixes...) {
		o.expect(term)
	}
}

// expectIn checks that a keyspace has the keys of the fixture's keyspace original. A restore may renumber
// revisions and leases.
func (f *fixture) expectIn(term terminal, original, keyspace string) {
	term.t.Helper()
	want := output{command: "scan " + keyspace}
	for _, row := range f.outputsOf("scan " + original)[0].rows {
		kept := map[string]any{}
		for field, value := range row {
			if field != "revision" && field != "created" && field != "lease" {
				kept[field] = value
			}
		}
		want.rows = append(want.rows, kept)
	}
	want.expect(term)
}

// prints checks the beginning of the output of a command that succeeds.
func (term terminal) prints(line, want string) {
	term.t.Helper()
	if said := term.must(line); !strings.HasPrefix(said, want) {
		term.t.Errorf("kvctl %s prints %q, want %q", line, said, want)
	}
}

// fails checks that a command fails, and that its output contains a text.
func (term terminal) fails(line, text string) {
	term.t.Helper()
	if said, err := term.run(line); err == nil || !strings.Contains(said, text) {
		term.t.Errorf("kvctl %s: got %v, want a failure with %q\n%s", line, err, text, said)
	}
}
