package lab

import (
	"reflect"
	"testing"
)

func TestShortFormEqualsTheLongForm(t *testing.T) {
	const head = "title: t\ndescription: d\ncluster: {nodes: 3, keyspaces: [{name: notes, mode: cp}]}\nmethod:\n  - "
	for short, long := range map[string]string{
		"put: {at: n1, key: notes/plan, value: new}": "{type: action, name: put notes/plan new at n1, provider: {type: kv, func: put, arguments: {at: n1, key: notes/plan, value: new}}}",
		"{get: {key: notes/plan, level: strong}, tolerance: {value: new}}": "{type: probe, name: get notes/plan (strong), tolerance: {value: new}, " +
			"provider: {type: kv, func: get, arguments: {key: notes/plan, level: strong}}}",
		"partition: n1|n2,n3": `{type: action, name: "partition n1|n2,n3", provider: {type: kv, func: partition, arguments: {groups: "n1|n2,n3"}}}`,
		"kill: [n1, n2]":      "{type: action, name: kill n1 n2, provider: {type: kv, func: kill, arguments: {node: [n1, n2]}}}",
		"heal":                "{type: action, name: heal, provider: {type: kv, func: heal}}",
		"{say: hello, name: wait, type: probe, ready: {}, pauses: {after: 1}}": "{say: hello, name: wait, type: probe, pauses: {after: 1}, provider: {type: kv, func: ready}}",
	} {
		got, err := Parse("short.yaml", []byte(head+short))
		if err != nil {
			t.Fatal(err)
		}
		want, err := Parse("long.yaml", []byte(head+long))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got.document, want.document) {
			t.Errorf("%s:\n got %v\nwant %v", short, got.Method[0].Activity.document, want.Method[0].Activity.document)
		}
	}
}
