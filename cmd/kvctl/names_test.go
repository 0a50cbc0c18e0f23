package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

func parseStep(step string) (*lab.Experiment, error) {
	return lab.Parse("e.yaml", []byte("title: t\ndescription: d\ncluster: {nodes: 3, keyspaces: [{name: orders, mode: cp}]}\nmethod:\n  - "+step))
}

func parseChallenge(verb, level string) (*challenge.Challenge, error) {
	return challenge.Parse("c.yaml", strings.NewReader(fmt.Sprintf(`{name: c, title: t, task: t, hint: h, keyspace: {name: k, mode: cp},
keys: [{name: k/a, values: [%[1]s, %[2]s]}], clients: [{name: Ada, node: n1}], allow: [get, %[1]s], levels: [%[2]s],
setup: [{do: %[1]s, nodes: [n1]}], goal: [{get: {level: %[2]s}, missing: m}]}`, verb, level)))
}

func TestEveryNameWorksInEveryPlace(t *testing.T) {
	t.Parallel()
	w := webuitest.Demo(t)
	t.Run("levels", func(t *testing.T) { testLevelNames(t, w) })
	t.Run("faults", func(t *testing.T) { testFaultNames(t, w) })
}

func testLevelNames(t *testing.T, w *webuitest.Cluster) {
	kvctl(t, w.Memory, 0, "put", "orders/k", "v", "--timeout", "1m")
	for name, level := range map[string]string{"linearizable": "strong", "monotonic-reads": "monotonic"} {
		for place, got := range map[string]string{
			"kvctl scan":    kvctl(t, w.Memory, 0, "scan", "orders", "--level", name, "--timeout", "1m", "-o", "json"),
			"kvctl explain": kvctl(t, w.Memory, 0, "explain", name, "-o", "json"),
			"web UI":        w.MustPost(t, "op", fmt.Sprintf(`{"do":"get","client":"ada","at":"n1","keyspace":"orders","key":"k","timeout_ms":10000,"level":%q}`, name)),
		} {
			if !strings.Contains(got, `"`+level+`"`) {
				t.Errorf("%s in %s: %s", name, place, got)
			}
		}
		if _, err := parseStep("get: {key: orders/k, level: " + name + "}"); err != nil {
			t.Error(err)
		}
		if c, err := parseChallenge("cut", name); err != nil || c.Levels[0] != level || c.Goal[0].Get.Level != level || c.Keys[0].Values[1] != name {
			t.Errorf("%s in a challenge: %+v, %v", name, c, err)
		}
		h, err := history.Read(strings.NewReader(fmt.Sprintf(`{"seq":1,"t_ns":1,"type":"invoke","op_id":1,"process":1,"op":"get","keyspace":"k","mode":"cp","key":"a","level":%q}`+"\n", name)))
		if err != nil || h.Ops[0].Level != level {
			t.Errorf("%s in a history: %+v, %v", name, h, err)
		}
	}
}

// A place accepts all names of the faults that it has, and no others.
func testFaultNames(t *testing.T, w *webuitest.Cluster) {
	const sides = "n1|n2,n3,n4,n5"
	parsed := func(list []string, err error) bool { return err == nil && len(list) == 1 }
	for place, p := range map[string]struct {
		faults  string
		accepts func(name, fault string) bool
	}{
		"--nemesis": {"partition delay drop narrow slow-disk kill", func(name, fault string) bool { return parsed(nemesis.Parse(name + "," + fault)) }},
		"--events":  {"kill", func(name, fault string) bool { return parsed(nemesis.ParseEvents(name + "," + fault)) }},
		"kvctl": {"partition delay drop kill", func(name, fault string) bool {
			a, _, _ := quiet(nil)
			return slices.ContainsFunc([]string{"net", "node"}, func(group string) bool {
				cmd, _, _ := a.root().Find([]string{group, name})
				return cmd.Name() == fault || cmd.Name() == name
			})
		}},
		"web UI": {"partition delay drop kill", func(name, fault string) bool {
			route, body := "links", fmt.Sprintf(`{"do":%q,"what":%q,"delay_ms":1,"percent":1}`, name, sides)
			if fault == "kill" {
				route, body = "node", fmt.Sprintf(`{"do":%q,"node":%q}`, name, map[bool]string{true: "n4", false: "n5"}[name == fault])
			}
			status, _ := w.Post(t, route, body)
			return status == 200
		}},
		"experiment": {"partition delay drop narrow slow-disk kill", func(name, fault string) bool {
			_, err := parseStep(name + ": " + map[string]string{
				"partition": "n1|n2,n3", "delay": "{links: n1->n2, by: 1s}", "drop": "{links: n1->n2, percent: 5}",
				"narrow": "{links: n1->n2, rate: 100}", "slow-disk": "{node: n1, by: 1s}", "kill": "n1",
			}[fault])
			function := lab.Result{Activity: map[string]any{"provider": map[string]any{"func": name}}}.Function()
			return err == nil && slices.Contains(lab.FunctionNames(), function)
		}},
		"challenge": {"partition", func(name, _ string) bool {
			c, err := parseChallenge(name, "strong")
			return err == nil && c.Setup[0].Do == challenge.Cut && c.Keys[0].Values[0] == name
		}},
	} {
		for _, names := range synonym.Faults {
			for _, name := range names {
				if want := slices.Contains(strings.Fields(p.faults), names[0]); p.accepts(name, names[0]) != want {
					t.Errorf("%s accepts %s: %t, want %t", place, name, !want, want)
				}
			}
		}
	}
}
