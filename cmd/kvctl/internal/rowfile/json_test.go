package rowfile

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

const (
	rowA    = `{"key":"a","value":"1"}`
	rowB    = "{\n \"key\": \"b\",\n \"value\": \"Mg==\"\n}"
	consulA = `{"key":"a","flags":0,"value":"MQ=="}`
	etcdA   = `{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"MQ=="}`
	etcdOfA = `{"header":{"revision":2},"kvs":[` + etcdA + `],"count":1}`
)

func TestJSONIsReadInEveryArrangement(t *testing.T) {
	for _, r := range []reading{
		{text: "[" + rowA + ",\n" + rowB + "]", rows: "a=1|b=Mg=="},
		{text: "[]\n[" + rowA + "]\n[" + rowB + "]\n", rows: "a=1|b=Mg=="},
		{text: rowB + "\n" + rowA, rows: "b=Mg==|a=1"},
		{text: rowA + "\r" + rowA + "\r", rows: "a=1|a=1"},
		{text: "\n" + rowA + "\n \n", rows: "a=1", skipped: 2},
		{text: "[]\n"},
		{text: rowA + rowA + "\n" + rowA, rows: "a=1", says: "line 1: the line has text after"},
		{text: "[" + rowB + ",\n7," + rowA + "]", rows: "b=Mg==|a=1", says: `line 5 (object 2): "7" is not a JSON object`},
		{text: "[" + rowA + ",\n\n{key:1}]", rows: "a=1", says: "line 3: the JSON is not valid"},
		{text: "[" + rowA + ",]", rows: "a=1", says: "no comma before"},
		{text: "[" + rowA + "]]", rows: "a=1", says: "not valid"},
		{text: "[" + rowA + "]" + rowA, rows: "a=1", says: "another kind"},
		{text: "```json\n" + rowA, says: "code fence"},
		{text: "// rows\n" + rowA, says: "a comment"},
	} {
		r.check(t)
	}
}

func TestExportsOfOtherStoresAreDecoded(t *testing.T) {
	for _, r := range []reading{
		{text: "[\n\t" + consulA + `,{"key":"dir/","flags":0,"value":""}]`, rows: "a=1|dir/="},
		{text: consulA + "\n", rows: "a=1"},
		{text: `[{"key":"a","flags":18446744073709551615,"value":"/wA="}]`, rows: "a=\xff\x00", says: "flags is not imported"},
		{text: `[{"key":"a","flags":0,"value":"","namespace":"x"}]`, rows: "a=", says: "namespace"},
		{text: `[{"key":"a","flags":0,"value":"a b"}]`, says: "base64"},
		{text: "[" + consulA + "," + rowB + "]", rows: "a=1", says: `lacks "flags"`},
		{text: `[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","CreateIndex":5,"ModifyIndex":5},{"Key":"dir/","Flags":0,"Value":null}]`, rows: "a=1|dir/="},
		{text: `[{"LockIndex":1,"Key":"a","Flags":0,"Value":"MQ==","Session":"4c1e"}]`, rows: "a=1", says: "a session of Consul"},
		{text: `[{"Key":"a","Flags":0,"Value":1}]`, says: "not a string"},
		{text: `[{"Key":"a","Flags":0}]`, says: `lacks "flags" or "value"`},
		{text: `[{"Key":"a","Value":"MQ==","ModifyIndex":5}]`, says: `"value_base64" if the value is in base64`},
		{text: etcdOfA + "\n" + etcdOfA, rows: "a=1|a=1"},
		{text: "[" + etcdA + "]", rows: "a=1"},
		{text: `{"header":{"revision":1}}`},
		{text: `{"count":2,"header":{},"kvs":[` + etcdA + `],"more":true}`, rows: "a=1", says: "--limit"},
		{text: `{"header":{},"kvs":[{"key":"YQ=="}]}`, rows: "a=", says: "--keys-only"},
		{text: `{"header":{},"members":[]}`, says: "another kind"},
	} {
		r.check(t)
	}
}

func TestTruncatedJSONIsNeverTakenForWhole(t *testing.T) {
	for _, text := range []string{etcdOfA, "[" + consulA + ", " + consulA + "\n]", rowB} {
		for n := 5; n < len(text); n++ {
			if got := read(text[:n], Options{}); !strings.Contains(got, "ends within") {
				t.Errorf("%q is read as %q", text[:n], got)
			}
		}
	}
}

func TestSyntaxErrorNamesItsLine(t *testing.T) {
	for _, text := range []string{
		"[" + rowB + ",\n\n" + rowB + "\n]\n[" + rowA + "]",
		rowB + "\n\n" + rowB,
		"{\"header\":{\n},\n\"kvs\":[\n" + etcdA + ",\n" + etcdA + "\n],\n\"count\":2}",
	} {
		lines := strings.Split(text, "\n")
		for i := 2; i < len(lines); i++ { // the first lines decide the format
			damaged := slices.Clone(lines)
			damaged[i] = "?" + damaged[i]
			got := read(strings.Join(damaged, "\n"), Options{})
			if want := fmt.Sprintf("line %d: the JSON is not valid", i+1); !strings.Contains(got, want) {
				t.Errorf("%q is read as %q, want %q", damaged, got, want)
			}
		}
	}
}

func TestRowWithTooManyMembersIsRefusedBeforeItIsDecoded(t *testing.T) {
	text := `{"key":"k","members":[` + strings.Repeat("{},", 300_000) + "{}]}"
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	reading{text: text, says: "more than 1024"}.check(t)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 20*uint64(len(text)) {
		t.Errorf("%d bytes were allocated for a line of %d", allocated, len(text))
	}
}

func TestLimitsOfJSONAdmitTheLargestRows(t *testing.T) {
	commas := strings.Repeat(`",`, 3*maxCommas)
	reading{text: fmt.Sprintf(`{"key":"k","value":%q}`, commas), rows: "k=" + commas}.check(t)
	fields := slices.Repeat([]Value{{Name: "n", TTL: store.MinTTL}}, store.MaxFields)
	reading{text: string(AppendJSON(nil, Row{Key: "k", Kind: Fields, Values: fields})), rows: "k="}.check(t)

	large := `{"key":"k","value":"` + strings.Repeat("x", maxObject) + `"}`
	reading{text: rowA + "\n" + large + "\n" + rowA, rows: "a=1|a=1", says: "line 2: the row has more than 32 MiB"}.check(t)
	reading{text: "[" + rowA + ",\n" + large + "]", rows: "a=1", says: "line 2: the row has more than 32 MiB"}.check(t)
}
