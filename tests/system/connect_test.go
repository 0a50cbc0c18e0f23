//go:build unix

package system

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// terminal runs lines in a shell that finds kvctl, and has a registry of its own.
type terminal struct {
	t    *testing.T
	home string
}

func newTerminal(t *testing.T) terminal {
	for _, program := range []string{"sh", "curl", "redis-cli"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	home := filepath.Join(t.TempDir(), "it's $HOME") // printed paths need quotes
	t.Cleanup(func() { stopClusters(t, home) })
	return terminal{t, home}
}

// run runs a script that must succeed, and whose output must contain the wanted texts.
func (sh terminal) run(script string, wanted ...string) (stdout, stderr string) {
	sh.t.Helper()
	cmd := exec.CommandContext(sh.t.Context(), "sh", "-ec", script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(kvctl(sh.t))+":"+os.Getenv("PATH"), "KV_HOME="+sh.home)
	var out, errs strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		sh.t.Fatalf("%s\n%v\n%s%s", script, err, &out, &errs)
	}
	for _, want := range wanted {
		if !strings.Contains(out.String()+errs.String(), want) {
			sh.t.Fatalf("%s\nthe output lacks %s:\n%s%s", script, want, &out, &errs)
		}
	}
	return out.String(), errs.String()
}

// follow runs a command of kvctl, and then the commands that it prints. It opens the link to the page, too.
func (sh terminal) follow(command string, wanted ...string) {
	sh.t.Helper()
	stdout, stderr := sh.run(command)
	if strings.Contains(stdout, "curl") {
		sh.t.Errorf("scripts find more than tables on standard output:\n%s", stdout)
	}
	script := ""
	for line := range strings.Lines(stderr) {
		if strings.Contains(line, "kvctl cluster page") {
			script += `curl --silent --fail --location --cookie none "$(` + strings.TrimSpace(line) + `)"` + "\n"
		} else if strings.HasPrefix(line, " ") {
			script += line
		}
	}
	sh.run(script, append(wanted, "PONG", `"keyspaces":[`, "<html")...)
}

func TestPrintedCommandsWork(t *testing.T) {
	t.Parallel()
	sh := newTerminal(t)
	sh.follow("kvctl cluster start")
	sh.follow("kvctl cluster status", `"name":"app"`)

	sh.follow("KV_API=127.0.0.1:0 kvctl cluster start -n 1 --name other --plain")
	sh.run("kvctl user add alice --cluster dev")
	sh.follow("kvctl cluster status --name dev", `"name":"app"`)
	sh.run("kvctl node drain n1 --cluster dev; kvctl node kill n1 --cluster dev")
	sh.follow("kvctl cluster status --name dev", `"name":"app"`)

	if _, stderr := sh.run("kvctl cluster stop; kvctl cluster status"); stderr != "" {
		t.Errorf("a stopped cluster has commands to try:\n%s", stderr)
	}
}

func TestFixedPortsOutliveTheCluster(t *testing.T) {
	t.Parallel()
	sh, port := newTerminal(t), linktest.FreePorts(t, 30)
	at := func(offset int) string { return fmt.Sprint("127.0.0.1:", port+offset) }
	start := fmt.Sprintf("kvctl cluster start -n 2 --port %d; ", port)
	create := "kvctl keyspace create app --mode cp --seeds " + at(0) + "; "
	use := fmt.Sprintf("redis-cli -p %d incr n; curl --silent http://%s/v1/keyspaces/app/keys/n", port+5, at(14))
	// inUse runs a command while another program has a port.
	inUse := func(offset int, command, after string) {
		t.Helper()
		l, err := net.Listen("tcp", at(offset))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		sh.run(command+" || echo status $?; kvctl cluster list", "Invalid", "cannot bind "+at(offset), "status 2", after)
	}

	sh.run(start+create+use, `"value":"1"`)
	sh.run("kvctl cluster stop")
	inUse(15, "kvctl cluster start", " 0/2 ")
	sh.run(fmt.Sprintf("! kvctl cluster start --port %d", port+1), "keeps its ports")
	sh.run("kvctl cluster start; "+use, `"value":"2"`)

	inUse(23, "kvctl cluster add", " 2/2 ")
	sh.run(fmt.Sprintf("kvctl cluster add; redis-cli -p %d ping", port+25), "n3 is ready", "PONG")

	sh.run("kvctl cluster destroy --yes; "+start+create+use, `"value":"1"`)
	type addresses struct{ Page, API, Redis string }
	var status struct {
		Nodes   []addresses
		Connect struct {
			addresses
			Seeds []string
		}
	}
	sh.run(start) // repeats the flag
	stdout, _ := sh.run("kvctl cluster status -o json")
	if err := json.Unmarshal([]byte(stdout), &status); err != nil {
		t.Fatal(err)
	}
	of := func(n int) addresses { return addresses{"http://" + at(n+3), "http://" + at(n+4), at(n + 5)} }
	if status.Connect.addresses != of(0) || status.Nodes[1] != of(10) || strings.Join(status.Connect.Seeds, " ") != at(0)+" "+at(10) {
		t.Errorf("the status is %s", stdout)
	}
}
