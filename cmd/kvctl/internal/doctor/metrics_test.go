package doctor

import (
	"strings"
	"testing"
)

// A node that serves its metrics on loopback names an address that leads to the node beside kvctl.
func TestMetricsBelongToTheNodeThatTheyName(t *testing.T) {
	m, err := ParseMetrics(strings.NewReader("# TYPE kv_node_info gauge\nkv_node_info{node=\"n1\",cluster=\"c\"} 1\n"))
	if own, node, cluster := m.belongTo("n1", "c"), m.belongTo("n2", "c"), m.belongTo("n1", "d"); err != nil || !own || node || cluster {
		t.Errorf("the metrics of n1 belong to n1: %v, to n2: %v, to n1 of another cluster: %v; %v", own, node, cluster, err)
	}
}
