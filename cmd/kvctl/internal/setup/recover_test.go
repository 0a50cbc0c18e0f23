package setup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
)

func TestReportOfANodeMayHaveAnyEncoding(t *testing.T) {
	path := filepath.Join(t.TempDir(), "n1.json")
	for variant, file := range textfiletest.Variants("{\n\"node\": \"n1\",\n\"cluster\": \"c1\"\n}\n") {
		if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		if stock, err := readStock(path); err != nil || stock.Node != "n1" || stock.Cluster != "c1" {
			t.Errorf("%s: %+v, %v", variant, stock, err)
		}
	}
}
