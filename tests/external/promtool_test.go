package external

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	alertsFile    = root + "/deploy/prometheus/alerts.yml"
	dashboardFile = root + "/deploy/grafana/dialkv.json"
)

// series, queryTest and sample are parts of the file that promtool test rules reads.
type series struct {
	Selector string `json:"series"`
	Values   string `json:"values"` // 5+2x3 stands for 5 7 9 11, and _ for no sample
}

type queryTest struct {
	Query string   `json:"expr"`
	At    string   `json:"eval_time"`
	Want  []sample `json:"exp_samples"`
}

type sample struct {
	Labels string  `json:"labels"`
	Value  float64 `json:"value"`
}

// ones returns a sample with the value 1 for each list of labels.
func ones(labels ...string) (samples []sample) {
	for _, l := range labels {
		samples = append(samples, sample{"{" + l + "}", 1})
	}
	return samples
}

// withLabels adds labels to a selector.
func withLabels(selector, labels string) string {
	if name, rest, ok := strings.Cut(selector, "{"); ok {
		return name + "{" + labels + "," + rest
	}
	return selector + "{" + labels + "}"
}

func needPromtool(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("needs promtool")
	}
}

// testRules runs tests with the alerts of deploy. The values of a series are one interval apart.
func testRules(t *testing.T, interval time.Duration, input []series, tests []queryTest) {
	t.Helper()
	alerts, err := filepath.Abs(alertsFile)
	must(t, err)
	group := map[string]any{"interval": interval.String(), "input_series": input, "promql_expr_test": tests}
	text, err := json.Marshal(map[string]any{"rule_files": []string{alerts}, "evaluation_interval": "30s", "tests": []any{group}})
	must(t, err)
	file := filepath.Join(t.TempDir(), "test.yml")
	must(t, os.WriteFile(file, text, 0o600))
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
