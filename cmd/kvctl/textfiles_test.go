package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
)

// The files of other packages have tests there: certs, localcluster, maelstrom, nodeflags and setup.

// reading is a command that reads text files.
type reading struct {
	line   string
	files  map[string]string // by their paths in the working directory; - is standard input
	status int
	want   string // a part of the output
}

// durations matches the parts of an output that differ between two runs on the same files.
var durations = regexp.MustCompile(`[\d.]+ ?(ns|µs|ms|s)\b`)

// run writes the files in the given variant, or clean if that is empty, and returns the output of the command.
func (r reading) run(t *testing.T, c localcluster.Cluster, variant string) string {
	t.Helper()
	a, stdout, stderr := quiet(nil)
	a.target.Demo = c
	for path, text := range r.files {
		if variant != "" {
			text = textfiletest.Variants(text)[variant]
		}
		if path == "-" {
			a.ui.In = strings.NewReader(text)
			continue
		}
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if status := a.execute(t.Context(), strings.Fields(r.line)); status != r.status || !strings.Contains(stdout.String(), r.want) {
		t.Fatalf("kvctl %s, %s: status %d, want %d and %q\n%s%s", r.line, variant, status, r.status, r.want, stdout, stderr)
	}
	return durations.ReplaceAllString(stdout.String(), "")
}

// variants are the names of the variants of a text.
var variants = slices.Sorted(maps.Keys(textfiletest.Variants("")))

// inOddDirectory changes to a new directory whose name needs quotes in a shell.
func inOddDirectory(t *testing.T) (dir string) {
	dir = filepath.Join(t.TempDir(), "Zoë [2] (old)")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	return dir
}

func TestFilesOfChecksAndLessonsMayHaveAnyEncoding(t *testing.T) {
	const (
		history = `{"process":0,"type":"invoke","f":"write","key":"zoë","value":"1"}
{"process":0,"type":"ok","f":"write","key":"zoë","value":"1"}
{"process":1,"type":"invoke","f":"read","key":"zoë"}
{"process":1,"type":"ok","f":"read","key":"zoë","value":"2"}
`
		edn = `{:process 0, :type :invoke, :f :write, :value "zoë"}
{:process 0, :type :ok, :f :write, :value "zoë"}
{:process 1, :type :invoke, :f :read, :value nil}
{:process 1, :type :ok, :f :read, :value "zoe"}
`
		log = "INFO  jepsen.util - 0\t:invoke\t:write\t1\nINFO  jepsen.util - 0\t:ok\t:write\t1\n" +
			"INFO  jepsen.util - 1\t:invoke\t:read\tnil\nINFO  jepsen.util - 1\t:ok\t:read\t2\n"
		experiment = "title: Zoë\ndescription: |\n  one\n  two\nmethod:\n  - say: hello\n"
		submission = "{\"student\": \"Zoë\", \"homework\": \"week3\",\n\"attempts\": [{\"challenge\": \"mine\", \"actions\": []}]}\n"
	)
	inOddDirectory(t)
	for _, r := range []reading{
		{"check replay h.jsonl --claim linearizable", map[string]string{"h.jsonl": history}, 7, "zoë"},
		{"check replay h.edn", map[string]string{"h.edn": edn}, 7, "zoë"},
		{"check replay jepsen.log", map[string]string{"jepsen.log": log}, 7, "linearizable"},
		{"check compare a.json b.json", map[string]string{"a.json": "{\n\"verdict\": \"pass\"}\n", "b.json": "{\n\"verdict\": \"fail\"}\n"}, 0, "fail"},
		{"lab show e.yaml", map[string]string{"e.yaml": experiment}, 0, experiment},
		{"lab show e.yaml -o json", map[string]string{"e.yaml": experiment}, 0, `one\ntwo`},
		{"lab verify mine.yaml week3.yaml", map[string]string{"mine.yaml": ownChallenge, "week3.yaml": "name: week3\nchallenges:\n  - mine.yaml\n"}, 0, "week3"},
		{"lab grade in --homework week3.yaml --roster class.csv -o json", map[string]string{
			"mine.yaml": ownChallenge, "week3.yaml": "name: week3\nchallenges:\n  - mine.yaml\n",
			"class.csv": "Name\nZoë\nRené\n", "in/zoe.json": submission,
		}, 0, "René"},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			clean := r.run(t, nil, "")
			for _, variant := range variants {
				if got := r.run(t, nil, variant); got != clean {
					t.Errorf("kvctl %s, %s:\n%s\nwith clean files:\n%s", r.line, variant, got, clean)
				}
			}
		})
	}
}

func TestFilesOfDataCommandsMayHaveAnyEncoding(t *testing.T) {
	const want = `{"key":"zoë","value":"one\ntwo"}` + "\n"
	inOddDirectory(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		for _, r := range []reading{
			{line: "txn orders -f t.txt", files: map[string]string{"t.txt": "if version(zoë) = 0\nthen put zoë \"one\\ntwo\"\n"}},
			{line: "import orders f", files: map[string]string{"f": want}},
			{line: "import orders -", files: map[string]string{"-": want}},
			{line: "import orders f", files: map[string]string{"f": "key,value\nzoë,\"one\ntwo\"\n"}},
			{line: "import orders f", files: map[string]string{"f": "key\tvalue\nzoë\t\"one\ntwo\"\n"}},
			{line: "import orders f", files: map[string]string{"f": "[\n" + want + "]\n"}},
			{line: "import orders f", files: map[string]string{"f": "[\n" + `{"key":"zoë","flags":0,"value":"b25lCnR3bw=="}` + "\n]\n"}},
			{line: "import orders f", files: map[string]string{"f": `{"header":{},"kvs":[{"key":"em/Dqw==","value":"b25lCnR3bw=="}]}` + "\n"}},
		} {
			for _, variant := range append([]string{""}, variants...) {
				r.run(t, c, variant)
				if got, _ := piped(t, c, 0, "", "export orders"); got != want {
					t.Errorf("kvctl %s, %s, of %q stores %q", r.line, variant, r.files, got)
				}
				kvctl(t, c, 0, "delete", "orders/zoë")
			}
		}
	})
}

func TestSessionFileMayHaveAnyEncoding(t *testing.T) {
	inOddDirectory(t)
	for variant, file := range textfiletest.Variants("{\n\"token\": \"t\",\n\"contexts\": [{\"key\": \"carts/zoë\", \"context\": \"c\"}]\n}\n") {
		if err := os.WriteFile("session", []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if s, err := target.OpenSession("session"); err != nil || s.Token != "t" || s.Context("carts/zoë") != "c" {
			t.Errorf("%s: %+v, %v", variant, s, err)
		}
	}
}

func TestValueOfAFileIsNotDecoded(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		for variant, file := range textfiletest.Variants("zoë\n") {
			piped(t, c, 0, file, "put orders/k --file -")
			if got, _ := piped(t, c, 0, "", "get orders/k --file -"); got != file {
				t.Errorf("%s: %q became %q", variant, file, got)
			}
		}
	})
}

func TestShellTakesPathsOfTheSystem(t *testing.T) {
	dir := inOddDirectory(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := inMemory(t, 1)
		if err := os.Mkdir("out", 0o700); err != nil {
			t.Fatal(err)
		}
		full := filepath.Join(dir, "all orders.jsonl")
		for typed, path := range map[string]string{`out\ä[1].jsonl`: `out\ä[1].jsonl`, `"` + full + `"`: full} {
			for _, command := range []string{"export orders ", "import orders "} {
				words, err := cli.SplitWords(command + typed)
				if err != nil {
					t.Fatal(err)
				}
				kvctl(t, c, 0, words...)
			}
			if _, err := os.Stat(path); err != nil {
				t.Error(err)
			}
		}
	})
}
