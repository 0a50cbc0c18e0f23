//go:build linux

package system

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// apiNode is a node process with the HTTP API.
type apiNode struct {
	t           *testing.T
	listen, url string
	flags       []string
	stop        func()
}

func startAPINode(t *testing.T, name string, flags ...string) *apiNode {
	t.Helper()
	listen, api := linktest.FreeAddr(t), linktest.FreeAddr(t)
	own := []string{"--id", name, "--data", t.TempDir(), "--listen", listen, "--gossip", linktest.FreeAddr(t), "--api", api}
	n := &apiNode{t: t, listen: listen, url: "http://" + api, flags: slices.Concat(own, flags)}
	n.start()
	return n
}

func (n *apiNode) start() {
	n.t.Helper()
	n.stop = startNode(n.t, n.flags...)
}

// open sends a request for a path below /v1/keyspaces, with the Host header unless that is empty.
func (n *apiNode) open(host, method, path, body string) *http.Response {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, n.url+"/v1/keyspaces"+path, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	r.Host, r.Header = host, http.Header{"Content-Type": {"application/json"}, "Kv-Timeout": {"1m"}}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// do sends a request that must succeed, and returns the answer.
func (n *apiNode) do(method, path, body string) string {
	n.t.Helper()
	resp := n.open("", method, path, body) //nolint:bodyclose // open does that
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		n.t.Fatalf("%s %s is answered %d %s, %v", method, path, resp.StatusCode, text, err)
	}
	return string(text)
}

// servePage serves an empty page and the node's API at one origin, and returns the URL of the page.
// The answers of the API itself cannot run scripts.
func (n *apiNode) servePage() string {
	n.t.Helper()
	target, err := url.Parse(n.url)
	if err != nil {
		n.t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	// An EventSource reconnects after a broken connection, but not after status 502.
	proxy.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	mux := http.NewServeMux()
	mux.Handle("/v1/", proxy)
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<!doctype html>") })
	server := httptest.NewServer(mux)
	n.t.Cleanup(server.Close)
	return server.URL
}

func TestAPIAcceptsTheNamesOfItsNode(t *testing.T) {
	t.Parallel()
	n := startAPINode(t, "n1", "--new-cluster", "--http-hosts", "kv.example,db.example")
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]int{"n1:7480": 200, machine: 200, "db.example": 200, "other.example": 403} {
		if got := n.open(host, "GET", "", "").StatusCode; got != want { //nolint:bodyclose // open does that
			t.Errorf("Host: %s is answered %d, want %d", host, got, want)
		}
	}
}

func TestAThousandWatchersGetAChange(t *testing.T) {
	linktest.Long(t)
	const watchers = 1000
	if link.MaxFiles() < 8*watchers {
		t.Skipf("a process may open only %d files", link.MaxFiles())
	}
	n := startAPINode(t, "n1", "--new-cluster")
	n.do("POST", "", `{"name":"shop","mode":"cp"}`)
	var streams []*bufio.Reader
	for range watchers {
		streams = append(streams, bufio.NewReader(n.open("", "GET", "/shop/watch?key=flag", "").Body)) //nolint:bodyclose // open does that
	}
	n.do("PUT", "/shop/keys/flag", "raised")
	for i, stream := range streams {
		for seen := ""; !strings.Contains(seen, `"value":"raised"`); {
			line, err := stream.ReadString('\n')
			if seen += line; err != nil {
				t.Fatalf("watch %d ends with %v after\n%s", i, err, seen)
			}
		}
	}
}

// The EventSource of a browser shows each change once, while its node loses the majority and is restarted.
func TestEventSourceSurvivesOutages(t *testing.T) {
	linktest.Long(t)
	browser := browsertest.Start(t)
	n1 := startAPINode(t, "n1", "--new-cluster")
	n2, n3 := startAPINode(t, "n2", "--join", n1.listen), startAPINode(t, "n3", "--join", n1.listen)
	n1.do("POST", "", `{"name":"shop","mode":"cp","groups":2,"replicas":3}`)
	tab := browsertest.Open(t, browser, browsertest.Config{URL: n1.servePage(), Own: func(string) bool { return true }, Width: 800, Height: 600})
	browsertest.Evaluate[bool](tab, `
		var keys = [], problems = 0, source = new EventSource("/v1/keyspaces/shop/watch");
		source.onmessage = (e) => keys.push(...JSON.parse(e.data).events.map((event) => event.key));
		source.addEventListener("problem", () => problems++);
		true`)
	await := func(condition string) {
		t.Helper()
		if !browsertest.Evaluate[bool](tab, fmt.Sprintf(`new Promise((done) => {
			const look = () => %s ? done(true) : source.readyState === EventSource.CLOSED ? done(false) : setTimeout(look, 50);
			look();
		})`, condition)) {
			t.Fatalf("the EventSource has given up before %s", condition)
		}
	}
	await("source.readyState === EventSource.OPEN")

	n2.stop()
	n3.stop()
	await("problems >= 2") // the first has ended the watch, and the second has answered a reconnect
	n2.start()
	n3.start()
	n2.do("PUT", "/shop/keys/a", "1")
	await(`keys.includes("a")`)

	n1.stop()
	n2.do("PUT", "/shop/keys/b", "1")
	n2.do("PUT", "/shop/keys/c", "1")
	n1.start()
	await(`keys.includes("b") && keys.includes("c")`)
	if got := browsertest.Evaluate[string](tab, "keys.sort().join()"); got != "a,b,c" {
		t.Errorf("the browser has seen %s", got)
	}
}

// useGeneratedClient stores values with the client in the directory sdk, and reads them.
const useGeneratedClient = `
import { client } from "./sdk/client.gen";
import { createKeyspace, get, put } from "./sdk";

async function main() {
	client.setConfig({ baseUrl: process.argv[2], throwOnError: true });
	await createKeyspace({ body: { name: "shop", mode: "cp" } });
	const values = { "text/1": "paid", json: '{"a": 1}\n', bytes: new Blob([new Uint8Array([34, 255, 0, 13, 10])]) };
	for (const [key, body] of Object.entries(values)) {
		const path = { keyspace: "shop", key };
		await put({ path, body });
		const { data } = await get({ path, headers: { Accept: "application/octet-stream" } });
		console.log(Buffer.from(await data.arrayBuffer()).toString("hex"));
	}
}
main();
`

func TestGeneratedClientStoresItsBytes(t *testing.T) {
	linktest.Long(t)
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip(err)
	}
	n, dir := startAPINode(t, "n1", "--new-cluster"), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "main.ts"), []byte(useGeneratedClient), 0o600); err != nil {
		t.Fatal(err)
	}
	// The generator calls the compiler's JavaScript API, which TypeScript 7 lacks.
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", `
		npm install --silent --no-save --ignore-scripts --prefix . @hey-api/openapi-ts@0.99.0 typescript@6.0.3
		node_modules/.bin/openapi-ts --input "$0/v1/openapi.yaml" --output sdk
		node_modules/.bin/tsc --noCheck --target es2022 --module commonjs main.ts
		node main.js "$0"`, n.url)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if want := fmt.Sprintf("%x\n%x\n22ff000d0a\n", "paid", "{\"a\": 1}\n"); err != nil || !strings.HasSuffix(string(out), want) {
		t.Fatalf("the client has not read what it wrote: %v\n%s", err, out)
	}
	if got := n.do("GET", "/shop/keys/text/1", ""); !strings.Contains(got, `"value":"paid"`) {
		t.Errorf("the key holds %s", got)
	}
}
