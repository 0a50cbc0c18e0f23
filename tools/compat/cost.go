package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// costDir is the package whose calls are counted.
const costDir = "tests/cost"

const (
	// costCalls is the number of calls of each kind.
	costCalls = 1280
	// A call may need so much more than in the release. The count of all instructions varies more, because it
	// includes the scheduler.
	maxOwnGrowth = 1.04
	maxAllGrowth = 1.08
)

// costKinds names the calls of costDir, in their order.
var costKinds = []string{"put", "strong get", "eventual get"}

// ownPrefixes begin the names of the functions that count as dialkv's own. Clocks and contexts do, because
// it decides how often they are used.
var ownPrefixes = []string{"github.com/dialkv/", "time.", "context."}

// instructions is the cost of calls in the client and all nodes.
type instructions struct{ own, all int64 }

// compareCost counts the instructions of a put and of two gets in a release and in the checkout. It returns an error if
// one of them has become more expensive.
func compareCost(ctx context.Context, root string, args []string) error {
	set := flag.NewFlagSet("compat cost", flag.ContinueOnError)
	against := set.String("against", releases[len(releases)-1].String(), "the `release` to compare with, 0.6.0 or later")
	profiles := set.String("profiles", "", "a `directory` in which to keep callgrind's files, for callgrind_annotate")
	err := set.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	r, err := findRelease(releases, *against)
	if err != nil {
		return err
	}
	root, err = filepath.Abs(root)
	if err != nil {
		return err
	}
	source, err := r.source(ctx, root)
	if err != nil {
		return err
	}
	dir := *profiles
	if dir == "" {
		dir, err = os.MkdirTemp("", "compat-")
		defer func() { _ = os.RemoveAll(dir) }()
	} else {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return err
	}
	before, err := countCalls(ctx, root, source, filepath.Join(dir, "release"))
	if err != nil {
		return fmt.Errorf("release %s: %w", r, err)
	}
	after, err := countCalls(ctx, root, root, filepath.Join(dir, "checkout"))
	if err != nil {
		return err
	}
	return reportCost(os.Stdout, r, before, after)
}

// countCalls builds costDir of root with the code in module, and runs it in callgrind. The names of its files begin with program.
func countCalls(ctx context.Context, root, module, program string) ([]instructions, error) {
	// A release lacks the package, and tests is another module. So an overlay adds it to the main module.
	const added = "client/cost"
	overlay, err := json.Marshal(map[string]map[string]string{
		"Replace": {filepath.Join(module, added, "cost_test.go"): filepath.Join(root, costDir, "cost_test.go")},
	})
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(program), 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(program+".json", overlay, 0o644); err != nil {
		return nil, err
	}
	// Callgrind cannot read Go's debug information.
	err = run(ctx, module, []string{"CGO_ENABLED=0", "GOWORK=off"}, "go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", program+".json", "-o", program, "./"+added)
	if err != nil {
		return nil, err
	}
	repeatable := []string{"GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1"}
	err = run(ctx, root, repeatable, "valgrind", "--quiet", "--tool=callgrind", "--fair-sched=yes", "--compress-strings=no", "--compress-pos=no",
		"--dump-before=github.com/dialkv/dialkv/"+added+".checkpoint", "--callgrind-out-file="+program+".out", program, "-calls", strconv.Itoa(costCalls))
	if err != nil {
		return nil, err
	}
	var counts []instructions
	for i := range costKinds {
		profile, err := os.ReadFile(fmt.Sprint(program, ".out.", i+2)) // the first file has the start of the cluster
		if err != nil {
			return nil, err
		}
		count, err := sumProfile(string(profile))
		if err != nil {
			return nil, err
		}
		counts = append(counts, count)
	}
	return counts, nil
}

// sumProfile adds up a profile in the Callgrind format, without compressed names and positions.
func sumProfile(profile string) (sum instructions, err error) {
	lines, own := bufio.NewScanner(strings.NewReader(profile)), false
	for lines.Scan() {
		line := lines.Text()
		switch {
		case strings.HasPrefix(line, "fn="):
			own = slices.ContainsFunc(ownPrefixes, func(prefix string) bool { return strings.HasPrefix(line, "fn="+prefix) })
		case strings.HasPrefix(line, "calls="):
			lines.Scan() // the cost of the callee, which has lines of its own
		case line != "" && line[0] >= '0' && line[0] <= '9':
			var position, cost int64
			if _, err := fmt.Sscan(line, &position, &cost); err != nil {
				return sum, fmt.Errorf("the line %q of a profile: %w", line, err)
			}
			sum.all += cost
			if own {
				sum.own += cost
			}
		}
	}
	if lines.Err() == nil && sum.own == 0 {
		return sum, errors.New("a profile has no function of dialkv")
	}
	return sum, lines.Err()
}

// reportCost prints the instructions of each kind of call, and returns an error if one needs too many.
func reportCost(out io.Writer, r release, before, after []instructions) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "instructions per call\town in %s\town now\tratio\tall in %[1]s\tall now\tratio\n", r)
	var grown []string
	for i, kind := range costKinds {
		b, a := before[i], after[i]
		own, all := float64(a.own)/float64(b.own), float64(a.all)/float64(b.all)
		fmt.Fprintf(table, "%s\t%d\t%d\t%.3f\t%d\t%d\t%.3f\n", kind, b.own/costCalls, a.own/costCalls, own, b.all/costCalls, a.all/costCalls, all)
		if own > maxOwnGrowth || all > maxAllGrowth {
			grown = append(grown, kind)
		}
	}
	if err := table.Flush(); err != nil || grown == nil {
		return err
	}
	return fmt.Errorf("these calls need more instructions than the limit allows over release %s: %s; -profiles DIR shows where", r, strings.Join(grown, ", "))
}
