package nodeflags

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
	"github.com/dialkv/dialkv/store"
)

// write returns the name of a new file with this text.
func write(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "dialkv.yaml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

const threeNodes = `# the first of three nodes
id: n1
data: /var/lib/dialkv
listen: 10.0.0.1:7400
gossip: "10.0.0.1:7401" #	for the others
join: [10.0.0.2:7400, 10.0.0.3:7400]
election-timeout: 500ms
expect: 3
insecure: true
`

func checkThreeNodes(t *testing.T, cfg node.Config) {
	t.Helper()
	if cfg.Node != "n1" || cfg.Data != "/var/lib/dialkv" || cfg.Network.Listen != "10.0.0.1:7400" || cfg.Network.Gossip != "10.0.0.1:7401" ||
		!slices.Equal(cfg.Join, []string{"10.0.0.2:7400", "10.0.0.3:7400"}) || cfg.Timing.Raft.Heartbeat != 500*time.Millisecond || cfg.Expect != 3 || !cfg.Network.PlainHTTP {
		t.Errorf("got %+v", cfg)
	}
}

func TestFileIsReadInTheEncodingsOfEditors(t *testing.T) {
	files := textfiletest.Variants(threeNodes)
	files["UTF-8"] = threeNodes
	for name, text := range files {
		t.Run(name, func(t *testing.T) {
			cfg, err := newFlags(io.Discard).parse([]string{"--config", write(t, text)}, none)
			if err != nil {
				t.Fatal(err)
			}
			checkThreeNodes(t, cfg)
		})
	}
}

func TestFileWithoutSettingsSetsNothing(t *testing.T) {
	for _, text := range []string{"", "\n", "# nothing\n", "---\n", "\ufeff", "\xff\xfe"} {
		cfg, err := newFlags(io.Discard).parse([]string{"--id", "n1", "--config", write(t, text)}, none)
		if err != nil || cfg.Network.Listen != "127.0.0.1:7400" {
			t.Errorf("%q: %+v, %v", text, cfg, err)
		}
	}
}

func TestFileAcceptsQuotedAndEmptyValues(t *testing.T) {
	text := strings.NewReplacer("expect: 3", `expect: "3"`, "true", "'true'").Replace(threeNodes) + "zone:\nmemory: null\nhttp-hosts:\nlog-level: ~\n"
	cfg, err := newFlags(io.Discard).parse([]string{"--config", write(t, text)}, none)
	if err != nil || cfg.Zone != "" || cfg.Memory != 0 {
		t.Fatalf("%+v, %v", cfg, err)
	}
	checkThreeNodes(t, cfg)
}

func TestFlagWinsOverEnvironmentWinsOverFile(t *testing.T) {
	file := write(t, "id: n1\nzone: file\nraft-log: boltdb\njoin: [a:1, b:2]\ncerts: c\nexpect: 5\n")
	env := map[string]string{"KV_CONFIG": file, "KV_ZONE": "environment", "KV_RAFT_LOG": "engine", "KV_JOIN": "c:3"}
	f := newFlags(io.Discard)
	cfg, err := f.parse([]string{"--zone", "flag"}, func(name string) string { return env[name] })
	if err != nil || cfg.Zone != "flag" || cfg.RaftLog != "engine" || !slices.Equal(cfg.Join, []string{"c:3"}) || cfg.Expect != 5 {
		t.Errorf("%+v, %v", cfg, err)
	}
	var out strings.Builder
	if err := f.printSettings(&out); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"zone: flag # flag", "raft-log: engine # KV_RAFT_LOG", "join: ['c:3'] # KV_JOIN", "expect: 5 # " + file + ":6", "listen: 127.0.0.1:7400 # default",
	} {
		if !strings.Contains(out.String(), line+"\n") {
			t.Errorf("there is no line %q in\n%s", line, &out)
		}
	}
}

func TestMistakeInAFileIsReportedWithItsLine(t *testing.T) {
	for text, want := range map[string]string{
		"listn: a:1":                   `1: there is no setting "listn"`,
		"zone: a\n\nid: 1":             "3: id must be a text",
		"id:":                          "1: id must be a text",
		"id: true":                     "1: id must be a text",
		"join: a:1":                    "1: join must be a list",
		"join: [a, 1]":                 "1: join must be a list",
		"join: {a: b}":                 "1: join must be a list",
		"expect: three":                "1: expect must be a number",
		`expect: "three"`:              "1: expect is",
		"join:":                        "1: join must be a list",
		"certs:":                       "1: certs must be a text",
		"zone:\nzone: a":               "2: zone is already set",
		"expect: 9223372036854775808":  "1: expect is",
		"insecure: yes":                "1: insecure must be true or false",
		"election-timeout: 300":        "1: election-timeout must be a duration",
		"memory: 1.5":                  "1: memory must be a size",
		"memory: lots":                 "1: memory is",
		"election-timeout: soon":       "1: election-timeout is",
		"id: a\r\nzone: b\r\nid: c":    "3: id is already set in line 1",
		"id: a\n\tzone: b":             "2: the line is indented with a tab",
		"id:\u00a0a":                   "1: the line has a non-breaking space",
		"```yaml\nid: a\n```":          "1: the line is a code fence",
		"config: other.yaml":           "1: --config can't be set",
		"print-config: true":           "1: --print-config can't be set",
		"- id: a":                      "1: a file of settings has lines",
		"id: a\n---\nzone: b":          "2: the file has more than one document",
		"id: a\nzone: [":               "2: ",
		"id: a\nzone: M\xfcnchen":      "2: the byte 0xfc is not UTF-8",
		"id: &a b\nzone: *a":           "2: zone must be a text",
		"id: a\ndata: “/var/lib”":      "2: “/var/lib” begins with a typographic quote",
		"id: a\n‘zone’: b":             "2: ‘zone’ begins with a typographic quote",
		"join: [a:1, „b:1“]":           "1: „b:1“ begins with a typographic quote",
		"# “a”\nzone: \"b”\nid: a":     "2: ” is a typographic quote",
		"zone: 'b’\nid: a":             "1: ’ is a typographic quote",
		"zone: “a: b”":                 "1: “ is a typographic quote",
		"data: /«a»\nzone: [":          "2: did not find",
		"data: \"“a”\"\nzone: b: c":    "2: mapping values",
		"? {a: b}\n: c":                "1: there is no setting",
		strings.Repeat("#", maxFile+1): "bytes",
	} {
		file := write(t, text)
		cfg, err := newFlags(io.Discard).parse([]string{"--id", "n1", "--config", file}, none)
		if !errors.Is(err, store.Invalid) || ExitCode(err) != 2 || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), file) {
			t.Errorf("%.40q: got %+v, %v, want %s", text, cfg, err, want)
		}
	}
}

// A mistake is found also if a flag takes precedence, because the next start may lack the flag.
func TestOverriddenLineIsCheckedToo(t *testing.T) {
	_, err := newFlags(io.Discard).parse([]string{"--id", "n1", "--expect", "3", "--config", write(t, "expect: x")}, none)
	if !errors.Is(err, store.Invalid) {
		t.Errorf("got %v", err)
	}
}

func TestUnreadableFileIsInvalid(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{dir, filepath.Join(dir, "nosuch.yaml")} {
		if _, err := newFlags(io.Discard).parse([]string{"--id", "n1", "--config", name}, none); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v", err)
		}
	}
}

// other returns a value that differs from the flag's, as YAML and as the flag prints it.
func other(t *testing.T, flag *pflag.Flag) (value, printed string) {
	t.Helper()
	switch kind := flag.Value.Type(); kind {
	case "string":
		return `"other: # 1"`, "other: # 1"
	case "bool":
		return fmt.Sprint(flag.DefValue != "true"), fmt.Sprint(flag.DefValue != "true")
	case "int":
		return "7", "7"
	case "duration":
		return "7s", "7s"
	case "level":
		return "WARNING", "warn"
	case "size":
		return "7 G", "7GiB"
	case "stringSlice":
		return "['a,b', c]", `["a,b",c]`
	default:
		t.Fatalf("--%s has the type %s: add it here, and see whether tagsOf knows it", flag.Name, kind)
		return "", ""
	}
}

func TestEveryFlagCanBeSetByAFileAndPrintedAsOne(t *testing.T) {
	f, want := newFlags(io.Discard), map[string]string{}
	var text strings.Builder
	f.set.VisitAll(func(flag *pflag.Flag) {
		if !slices.Contains(notSettings, flag.Name) {
			value, printed := other(t, flag)
			want[flag.Name] = printed
			fmt.Fprintf(&text, "%s: %s\n", flag.Name, value)
		}
	})
	for range 2 { // the second time with the file that the first has printed
		f = newFlags(io.Discard)
		if err := f.fromFile(write(t, text.String())); err != nil {
			t.Fatal(err)
		}
		for name, printed := range want {
			if got := f.set.Lookup(name).Value.String(); got != printed {
				t.Errorf("%s is %s, want %s", name, got, printed)
			}
		}
		text.Reset()
		if err := f.printSettings(&text); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPrintedTextsAreReadAgain(t *testing.T) {
	for _, zone := range []string{"", "1", "true", "yes", "null", "~", "a: b", "a #b", " a ", "[a]", "a\tb", "a\nb", "\"'", "2026-01-01", "0x1", "Zürich", "“a”", "Bob’s", "*a", strings.Repeat("a b ", 100)} {
		var out strings.Builder
		if err := Run(t.Context(), []string{"--print-config", "--zone", zone}, none, &out, NewOutput(io.Discard), nil); err != nil {
			t.Fatal(err)
		}
		cfg, err := newFlags(io.Discard).parse([]string{"--id", "n1", "--config", write(t, out.String())}, none)
		if err != nil || cfg.Zone != zone {
			t.Errorf("%q came back as %q, %v", zone, cfg.Zone, err)
		}
	}
}
