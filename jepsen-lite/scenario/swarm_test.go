package scenario

import (
	"reflect"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

func TestSwarmDrawsEveryWorkloadAndFault(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range int64(500) {
		c := Draw(seed)
		if again := Draw(seed); !reflect.DeepEqual(c, again) {
			t.Fatalf("seed %d draws %+v, and then %+v", seed, c, again)
		}
		if len(c.Faults) == 0 || len(c.Faults) > maxSwarmFaults {
			t.Errorf("seed %d draws the faults %q", seed, c.Faults)
		}
		o := Options{Load: workload.Config{Workload: c.Workload}, Faults: c.Faults, Replicas: c.Replicas, Entry: c.Entry, Backups: c.Backups}
		if err := o.CheckPlan(c.Nodes); err != nil || c.Entry.NeedsProtocols() && !c.Processes {
			t.Errorf("seed %d draws %+v: %v", seed, c, err)
		}
		if c.FinishUpgrade && c.ValueSize >= minLargeValue {
			for _, fault := range c.Faults {
				drawn["an upgrade with large values under "+fault] = true
			}
		}
		drawn["backups"] = drawn["backups"] || c.Backups
		drawn["watches"] = drawn["watches"] || c.Watches > 0
		if c.Replicas > 0 {
			drawn["fewer replicas"] = true
		}
		for _, name := range append(c.Faults, c.Workload, string(c.Entry)) {
			drawn[name] = true
		}
	}
	for _, name := range slices.Concat(workload.Names, nemesis.Names, workload.EntryNames, []string{"fewer replicas", "backups", "watches"}) {
		if drawn[name] == slices.Contains(neverDrawn, name) {
			t.Errorf("%s was drawn: %v", name, drawn[name])
		}
	}
	for _, fault := range []string{nemesis.Power, nemesis.Torn, nemesis.DiskFull, nemesis.Corrupt, nemesis.LogLost, nemesis.Kill} {
		if name := "an upgrade with large values under " + fault; !drawn[name] {
			t.Errorf("%s was not drawn", name)
		}
	}
}
