package node_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/security/certs"
)

func TestExpiredCertificateShowsInReadinessAndMetrics(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	ca := t.TempDir()
	must(t, certs.CreateCA(ca))
	cfg := withCerts(t, ca, "n1", vfs.NewMem())
	cfg.Network.Admin = "127.0.0.1:0"
	must(t, certs.Create(ca, cfg.Network.Certs, certs.Issue{Name: "n1", Node: true, Life: 6 * time.Second}))
	n, stop := startReady(t, cfg)

	for deadline := time.Now().Add(time.Minute); ; <-time.After(100 * time.Millisecond) {
		status, body := ask(t, n.AdminAddr(), "/readyz")
		if status == http.StatusServiceUnavailable && strings.Contains(string(body), "the certificate has expired") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("/readyz = %d %s, want 503 because of the certificate", status, body)
		}
	}
	_, metrics := ask(t, n.AdminAddr(), "/metrics")
	if !regexp.MustCompile(`(?m)^kv_node_certificate_remaining_seconds\S* -`).Match(metrics) {
		t.Errorf("/metrics has no negative kv_node_certificate_remaining_seconds:\n%s", metrics)
	}
	must(t, stop())
}

func TestNodeWithAWarningIsReadyInMetrics(t *testing.T) {
	t.Parallel()
	ca := t.TempDir()
	must(t, certs.CreateCA(ca))
	cfg := withCerts(t, ca, "n1", vfs.NewMem())
	cfg.Network.Admin = "127.0.0.1:0"
	must(t, certs.Create(ca, cfg.Network.Certs, certs.Issue{Name: "n1", Node: true, Life: 24 * time.Hour}))
	n, stop := startReady(t, cfg)

	if health := n.Health(); len(health.Reasons) == 0 {
		t.Errorf("no warning about the certificate: %+v", health)
	}
	await(t, "the metrics say that the node is not ready", func() bool {
		m := scrape(t, n)
		return m.sum("kv_node_ready") == 1 && m.sum("kv_node_not_ready_reasons") == 0
	})
	must(t, stop())
}
