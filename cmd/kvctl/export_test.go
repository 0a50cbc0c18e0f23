package main

import (
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// someTTL matches the TTL of an hour after up to 100 seconds.
var someTTL = regexp.MustCompile(`"ttl_ms":3[56]\d{5}`)

func TestImportAndExportKeepEveryKindOfContent(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	values := `{"key":"\u0000\"ä\n","value_base64":"/wA="}
{"key":"empty","value":""}
{"key":"large","value":"` + strings.Repeat("x", store.MaxValue) + `"}
{"key":"ttl","value":"a\tb","ttl_ms":3600000}
`
	for _, k := range []struct{ name, flags, before, want string }{
		{"cp", "--mode cp", `{"key":"empty","value":"old","ttl_ms":3600000}`, values},
		{"lww", "--mode ap", `{"key":"empty","value":"old"}`, values},
		{
			"siblings", "--mode ap --conflict siblings", `{"key":"a","siblings":[{"value":"x"},{"value":"y"}]}`,
			`{"key":"a","siblings":[{"value":""},{"value":"b"},{"value":"b","ttl_ms":3600000}]}` + "\n" + `{"key":"b","value":"one"}` + "\n",
		},
		{
			"counter", "--mode ap --conflict counter", `{"key":"a","value":"9223372036854775807"}`,
			`{"key":"a","value":"-5"}` + "\n" + `{"key":"zero","value":"0"}` + "\n",
		},
		{
			"set", "--mode ap --conflict set", "key,value\na,blue\na,gone\n",
			`{"key":"a","members":[{"name":"blue"},{"name":"red","ttl_ms":3600000}]}` + "\n",
		},
		{
			"map", "--mode ap --conflict map", "key,field,value\na,town,Rome\na,gone,x\n",
			`{"key":"a","fields":[{"name":"photo","value_base64":"/wA="},{"name":"town","value":""}]}` + "\n",
		},
	} {
		piped(t, c, 0, "", "keyspace create "+k.name+" --groups 3 "+k.flags)
		for _, file := range []string{k.before, k.want, k.want} {
			piped(t, c, 0, file, "import "+k.name+" -")
		}
		got, _ := piped(t, c, 0, "", "export "+k.name)
		if got = someTTL.ReplaceAllString(got, `"ttl_ms":3600000`); got != k.want {
			t.Errorf("%s exports\n%.300s\nwant\n%.300s", k.name, got, k.want)
		}
	}
}

func TestImportWritesNothingOfABadFileOrInADryRun(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	_, said := piped(t, c, 2, "key;value\na;1\n;2\n", "import orders -")
	if !strings.Contains(said, "line 3: the key is empty") || !strings.Contains(said, "nothing was written") {
		t.Errorf("a bad row: %s", said)
	}
	said, _ = piped(t, c, 0, "id;price\na;1\n", "import orders - --key id --value price --dry-run -o json")
	if !strings.Contains(said, `"rows":1,"written":{"rows":0}`) {
		t.Errorf("a dry run: %s", said)
	}
	failed, _ := piped(t, c, 3, "", "export nosuch")
	piped(t, c, 2, failed, "import orders -")
	if got, _ := piped(t, c, 0, "", "export orders"); got != "" {
		t.Errorf("the keyspace holds %s", got)
	}
}

func TestImportCountsSkippedLinesAndRepeatedKeys(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	const file, line = "Prices\na\t1\nkey\tvalue\n\nb\t2\na\t\"3\"\n", "import orders - --skip-lines 1 --no-quotes"
	said, _ := piped(t, c, 0, file, line)
	for _, want := range []string{"3 rows", "skipped: 2 lines", "repeated keys: 1 row;"} {
		if !strings.Contains(said, want) {
			t.Errorf("the summary lacks %q: %s", want, said)
		}
	}
	if said, _ := piped(t, c, 0, file, line+" -o json"); !strings.Contains(said, `"skipped_lines":2,"repeated_keys":1`) {
		t.Errorf("the summary is %s", said)
	}
	if got := kvctl(t, c, 0, "get", "orders/a"); got != "\"3\"\n" {
		t.Errorf("the value is %s", got)
	}
}

func TestFileNamesAreShownWithoutControlCharacters(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("file names cannot have control characters")
	}
	c := inMemory(t, 1)
	t.Chdir(t.TempDir())
	const name = "a\x1b[2J\nb"
	for _, said := range []string{
		kvctl(t, c, 2, "import", "orders", name),
		kvctl(t, c, 0, "export", "orders", name),
		kvctl(t, c, 0, "import", "orders", name),
		kvctl(t, c, 0, "snapshot", "save", "orders", name, "--overwrite"),
		kvctl(t, c, 0, "snapshot", "verify", name),
	} {
		if strings.Contains(said, "\x1b") || !strings.Contains(said, `"a\x1b[2J\nb"`) {
			t.Errorf("it says %q", said)
		}
	}
}

func TestImportNamesTheFormatAndWarnsOfBase64(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, k := range []struct {
		file, format string
		warns        bool
	}{
		{`[{"key":"a","value":"c2hvcA=="},{"key":"b","value":""},{"key":"c","value":"Zm9v"}]`, "(JSON, utf-8, values as text)", true},
		{`{"key":"a","value":"/wA="}`, "(JSON lines, utf-8, values as text)", true},
		{`[{"key":"a","value":"c2hvcA=="},{"key":"b","value":"two words"}]`, "(JSON, ", false},
		{`[{"key":"a","value":"paid"},{"key":"b","value":"open"},{"key":"c","value":"1000"}]`, "(JSON, ", false},
		{`[{"key":"a","value":"c2hvcA=="},{"key":"b","value_base64":"c2hvcA=="}]`, "(JSON, ", false},
		{`[{"key":"a","value":"c2hvcA==","flags":0}]`, "(export of Consul, ", false},
		{"key;value\na;1\n", "(CSV, utf-8, ", false},
		{"key\tvalue\na\t1\n", "(TSV, utf-8, ", false},
	} {
		_, said := piped(t, c, 0, k.file, "import orders - --dry-run")
		if !strings.HasPrefix(said, k.format) || strings.Contains(said, "look like base64") != k.warns {
			t.Errorf("%s: %s", k.file, said)
		}
	}
}
