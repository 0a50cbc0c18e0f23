package checks

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

func TestWorldLocalHasUsersAndProtocols(t *testing.T) {
	for i, args := range []string{
		"--entry http -w counter --nemesis partition --time 8s",
		"--entry redis --nemesis partition,kill,client-cut --time 20s",
		"-w counter --nemesis unmounted --time 15s",
		"-w counter --nemesis unmounted --time 15s --finish-upgrade",
	} {
		t.Run(args, func(t *testing.T) {
			if i > 0 {
				linktest.Long(t)
			}
			r, flags := new(runFlags), pflag.NewFlagSet("", pflag.ContinueOnError)
			r.define(flags)
			if err := flags.Parse(append(strings.Fields(args+" --users --nodes 3 --rate 100 --seed 1"), "--report", t.TempDir())); err != nil {
				t.Fatal(err)
			}
			if err := r.parse(flags); err != nil {
				t.Fatal(err)
			}
			r.derive()
			var recording *scenario.Recording
			linktest.Bubble(t, func(t *testing.T) {
				err := r.world.cluster(r.options).Run(t.Context(), &cli.Console{Out: io.Discard, Err: io.Discard}, func(c localcluster.Cluster) (err error) {
					recording, err = scenario.Record(t.Context(), c, r.options)
					return err
				})
				if err != nil {
					t.Fatal(err)
				}
			})
			outcome, err := recording.Judge()
			if err != nil {
				t.Fatal(err)
			}
			for _, c := range outcome.Checkers {
				if c.Verdict != check.Pass {
					t.Errorf("%s: %s: %s", c.Name, c.Verdict, c.Sentence)
				}
			}
		})
	}
}
