package node_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/observe/telemetry"
)

// rowOf returns the line of docs/metrics.md for a metric.
func rowOf(m telemetry.Metric) string {
	unit, labels := "", ""
	for _, suffix := range []string{"seconds", "bytes"} {
		if strings.HasSuffix(strings.TrimSuffix(m.Name, "_total"), "_"+suffix) {
			unit = suffix
		}
	}
	if len(m.Labels) > 0 {
		labels = "`" + strings.Join(m.Labels, "` `") + "`"
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s | %s |", m.Name, m.Kind, unit, labels, strings.TrimSuffix(m.Help, "."))
}

func TestThePageOfMetricsIsComplete(t *testing.T) {
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "metrics.md"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(page), "\n")
	for _, m := range telemetry.Defined() {
		if !slices.Contains(lines, rowOf(m)) {
			t.Errorf("docs/metrics.md has no line\n%s", rowOf(m))
		}
	}
	if rows := strings.Count(string(page), "\n| `kv_node_"); rows != len(telemetry.Defined()) {
		t.Errorf("the page has %d rows for %d metrics", rows, len(telemetry.Defined()))
	}
}

// named is a metric of a node; a histogram has others below it.
var named = regexp.MustCompile(`\bkv_node_[a-z0-9_]*[a-z0-9]\b`)

// A dashboard that asks for what is not there shows nothing, and an alert never fires.
func TestWhatIsNamedElsewhereExists(t *testing.T) {
	known := make(map[string]bool)
	for _, m := range telemetry.Defined() {
		known[m.Name] = true
		if m.Kind == "histogram" {
			for _, suffix := range []string{"_bucket", "_count", "_sum"} {
				known[m.Name+suffix] = true
			}
		}
	}
	found := make(map[string]bool)
	for _, dir := range []string{"deploy", "docs"} {
		err := filepath.WalkDir(filepath.Join("..", "..", "..", dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			text, err := os.ReadFile(path)
			for _, name := range named.FindAllString(string(text), -1) {
				if found[name] = true; !known[name] {
					t.Errorf("%s names %s, which is no metric", path, name)
				}
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
	dashboard, err := os.ReadFile(filepath.Join("..", "..", "..", "deploy", "grafana", "dialkv.json"))
	if err != nil || !json.Valid(dashboard) {
		t.Errorf("the dashboard is no JSON, %v", err)
	}
	if len(found) < 20 {
		t.Errorf("only %d names were found", len(found))
	}
}

func TestNamesOfMetricsAreWellFormed(t *testing.T) {
	seen := make(map[string]bool)
	for _, m := range telemetry.Defined() {
		switch {
		case seen[m.Name]:
			t.Errorf("%s is there twice", m.Name)
		case !named.MatchString(m.Name), strings.HasSuffix(m.Name, "_total") != (m.Kind == "counter"), !strings.HasSuffix(m.Help, "."):
			t.Errorf("%s %s: %s", m.Kind, m.Name, m.Help)
		}
		seen[m.Name] = true
	}
}
