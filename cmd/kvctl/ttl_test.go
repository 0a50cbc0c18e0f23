package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestTTLCommands(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, step := range []struct {
		line   string // with _ for a space within a word
		status int
		want   string
	}{
		{"ttl get orders/k", 3, `^orders/k is absent\n$`},
		{"ttl set orders/k 1h -o json", 3, `"found":false`},
		{"incr orders/k --ttl 87600h --keep-ttl", 0, `^1\n$`},
		{"incr orders/k --ttl 1h --keep-ttl", 0, `^2\n$`},
		{"put orders/k 7 --keep-ttl", 0, `replaced \d+\n$`},
		{"ttl get orders/k", 0, `^(87599h5|87600h)`},
		{"ttl set orders/k 1h --if-revision 1", 5, `Conflict`},
		{"ttl set orders/k 90m", 0, `expires in 1h30m0s\n$`},
		{"get orders/k -o json", 0, `"value":"7","remaining_ms":\[5\d{6}`},
		{"txn orders --then get_k --then put_k_v_ttl_2h --then get_k", 0, `(?s)expires in 1h[23].*expires in (1h5|2h)`},
		{"ttl remove orders/k", 0, `the key stays\n$`},
		{"ttl remove orders/k", 0, `had no TTL\n$`},
		{"ttl get orders/k", 0, `^none\n$`},
		{"ttl set orders/k 0s", 2, `between 1ms and 100 years`},
	} {
		words := strings.Fields(step.line)
		for i, word := range words {
			words[i] = strings.ReplaceAll(word, "_", " ")
		}
		if got := kvctl(t, c, step.status, words...); !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("kvctl %s: %q does not match %s", step.line, got, step.want)
		}
	}
}

func TestTTLOfTenYearsSurvivesExportSnapshotAndBackup(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	const ttl = 10 * 365 * 24 * time.Hour
	c, dir := inMemory(t, 1), t.TempDir()
	wantTTL := func(after, key string) {
		t.Helper()
		said := kvctl(t, c, 0, "ttl", "get", key)
		if left, err := time.ParseDuration(strings.TrimSpace(said)); err != nil || left < ttl-time.Hour || left > ttl+time.Second {
			t.Errorf("after %s, %s has %q left", after, key, said)
		}
	}
	for _, mode := range []string{"cp", "ap"} {
		key, snapshot, backup := mode+"/k", filepath.Join(dir, mode+".snap"), filepath.Join(dir, mode+".backup")
		kvctl(t, c, 0, "keyspace", "create", mode, "--mode", mode)
		kvctl(t, c, 0, "put", key, "v", "--ttl", ttl.String())

		rows, _ := piped(t, c, 0, "", "export "+mode)
		kvctl(t, c, 0, "delete", key)
		piped(t, c, 0, rows, "import "+mode+" -")
		wantTTL("an import", key)

		if mode == "cp" {
			kvctl(t, c, 0, "snapshot", "save", mode, snapshot)
			kvctl(t, c, 0, "ttl", "remove", key)
			kvctl(t, c, 0, "snapshot", "restore", snapshot, "--yes")
			wantTTL("the restore of a snapshot", key)
		}

		kvctl(t, c, 0, "backup", "save", backup, "--keyspace", mode)
		kvctl(t, c, 0, "keyspace", "delete", mode, "--yes")
		kvctl(t, c, 0, "backup", "restore", backup, "--groups", "2")
		wantTTL("the restore of a backup", key)
	}
}
