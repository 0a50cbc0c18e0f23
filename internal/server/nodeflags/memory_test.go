package nodeflags

import (
	"io"
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

func TestMemoryCanBeSetEverywhere(t *testing.T) {
	for _, c := range []struct{ flag, env string }{
		{flag: "--memory=1Gi", env: "2Gi"},
		{flag: "--zone=a", env: "1Gi"},
		{flag: "--config=" + write(t, "memory: 1 GiB")},
		{flag: "--config=" + write(t, "memory: 1073741824")},
	} {
		cfg, err := newFlags(io.Discard).parse([]string{"--id", "n1", c.flag}, func(name string) string {
			return map[string]string{"KV_MEMORY": c.env}[name]
		})
		if err != nil || cfg.Memory != gib {
			t.Errorf("%+v: got %d, %v", c, cfg.Memory, err)
		}
	}
}

func TestDefaultMemoryFollowsTheTightestLimit(t *testing.T) {
	const no = math.MaxInt64
	for host, want := range map[hostMemory]int64{
		{no, no, no}:                 2 * gib,
		{64 * gib, no, no}:           2 * gib,
		{4*gib + 4096, no, no}:       gib,
		{64 * gib, gib, no}:          512 * mib,
		{2 * gib, 64 * gib, no}:      512 * mib,
		{64 * gib, gib, 300 * mib}:   300 * mib,
		{64 * gib, 128 * mib, no}:    node.MinMemory,
		{64 * gib, 2 * gib, 4 * mib}: node.MinMemory,
	} {
		if got := host.defaultMemory(); got != want {
			t.Errorf("%+v: got %v, want %v", host, format.Size(got), format.Size(want))
		}
	}
}

func TestMoreMemoryThanThereIsGetsAWarning(t *testing.T) {
	for memory, want := range map[int64]bool{gib: false, 2 * gib: true} {
		var log strings.Builder
		hostMemory{machine: 8 * gib, container: gib}.warnIfExceeded(node.Config{Memory: memory, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if strings.Contains(log.String(), "available=1GiB") != want {
			t.Errorf("with %v the log is %q", format.Size(memory), &log)
		}
	}
}
