package checks

import (
	"errors"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/store"
)

func TestChecksInMemoryHaveShortLogsAndSometimesSlowLinks(t *testing.T) {
	slow := 0
	for seed := range int64(8) {
		cfg := world{name: "local", nodes: 5, seed: seed, short: true}.memory()
		if cfg.Storage.Compaction.Threshold == 0 || cfg.Storage.CausalLog == 0 {
			t.Errorf("seed %d: %+v", seed, cfg.Storage)
		}
		if cfg.Latency == 20*time.Millisecond {
			slow++
		}
	}
	if slow != 2 {
		t.Errorf("%d of 8 seeds have slow links, want 2", slow)
	}
	if cfg := (world{name: "local", latency: 150 * time.Millisecond}).memory(); cfg.Latency != 150*time.Millisecond || cfg.Storage.CausalLog != 0 {
		t.Errorf("with --latency 150ms --short-logs=false: %+v", cfg)
	}
}

func TestReportRepeatsTheFlagsOfTheCluster(t *testing.T) {
	if got := (world{short: true}).flags(); len(got) != 0 {
		t.Errorf("the defaults are %q", got)
	}
	want := []string{"--latency", "150ms", "--short-logs=false"}
	if got := (world{latency: 150 * time.Millisecond}).flags(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// parsed returns what check run makes of the flags. With --swarm it also returns the printed command.
func parsed(t *testing.T, args ...string) (r runFlags, printed string) {
	t.Helper()
	flags := pflag.NewFlagSet("run", pflag.ContinueOnError)
	r.define(flags)
	var out strings.Builder
	err := flags.Parse(args)
	if err == nil {
		err = r.draw(&cli.Console{Err: &out}, flags)
	}
	if err = errors.Join(err, r.parse(flags)); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return r, out.String()
}

func TestSwarmPrintsTheCommandThatRepeatsIt(t *testing.T) {
	for seed := int64(1); seed <= 100; seed++ {
		drawn, printed := parsed(t, "--swarm", "--seed", strconv.FormatInt(seed, 10))
		if c := scenario.Draw(seed); drawn.options.Replicas != c.Replicas || drawn.options.Entry != c.Entry {
			t.Errorf("seed %d draws %+v, and runs %+v", seed, c, drawn.options)
		}
		again, _ := parsed(t, strings.Fields(strings.TrimPrefix(printed, "kvctl check run"))...)
		if again.world != drawn.world || !reflect.DeepEqual(again.options, drawn.options) {
			t.Errorf("%s runs %+v, want %+v", printed, again, drawn)
		}
	}
}

func TestSwarmRestoresAlwaysRestores(t *testing.T) {
	seen := map[string]bool{}
	for seed := 1; seed <= 50; seed++ {
		drawn, printed := parsed(t, "--swarm-restores", "--seed", strconv.Itoa(seed))
		if !nemesis.Restores(drawn.options.Faults[0]) {
			t.Errorf("seed %d draws %s", seed, printed)
		}
		seen[drawn.options.Faults[0]] = true
	}
	if len(seen) != 4 {
		t.Errorf("the first faults are %v, want all four", seen)
	}
}

func TestNetnsHasNoProtocols(t *testing.T) {
	if err := (world{name: "netns", nodes: 3, protocols: true}).check(); !errors.Is(err, store.Unsupported) {
		t.Error(err)
	}
}
