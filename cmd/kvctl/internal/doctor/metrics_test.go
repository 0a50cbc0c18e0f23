package doctor

import (
	"strings"
	"testing"
)

// A node that serves its metrics on loopback names an address that leads to the node beside kvctl.
func TestMetricsBelongToTheNodeThatTheyName(t *testing.T) {
	m, err := ParseMetrics(strings.NewReader("# TYPE kv_node_info gauge\nkv_node_info{node=\"n1\"} 1\n"))
	if err != nil || !m.belongTo("n1") || m.belongTo("n2") {
		t.Errorf("the metrics of n1 belong to n1: %v, to n2: %v; %v", m.belongTo("n1"), m.belongTo("n2"), err)
	}
}
