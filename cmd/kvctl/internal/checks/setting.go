package checks

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// settingTime is the default --time of a run with --mode, --level or --w.
const settingTime = 12 * time.Second

// settingFlags holds the flags of check run that choose the consistency and the claims.
type settingFlags struct {
	mode, level, w string
	claims         []string
}

func (s *settingFlags) define(f *pflag.FlagSet) {
	f.StringVar(&s.mode, "mode", "", "mode of the keyspace: cp or ap (default: cp, or ap with --w)")
	f.StringVar(&s.level, "level", "", "consistency level of all reads: eventual, bounded:2s, monotonic, read-your-writes, causal, quorum or strong (default: strong on cp, causal on ap)")
	f.StringVar(&s.w, "w", "", "replicas that must acknowledge an ap write: local, majority or all (default: local, or majority with --level quorum)")
	f.StringSliceVar(&s.claims, "claim", nil, "what all reads must satisfy, besides the guarantee of their level: "+strings.Join(guarantee.Names(), ", "))
}

func completeSetting(cmd *cobra.Command) {
	cli.Complete(cmd, "mode", "cp", "ap")
	cli.Complete(cmd, "w", "local", "majority", "all")
	cli.Complete(cmd, "claim", guarantee.Names()...)
	cli.CompleteLevel(cmd)
}

func hasSetting(flags *pflag.FlagSet) bool {
	return slices.ContainsFunc([]string{"mode", "level", "w"}, flags.Changed)
}

// parseSetting sets the claims, the setting of the load, and the defaults that depend on it.
func (r *runFlags) parseSetting(flags *pflag.FlagSet) (err error) {
	load := &r.options.Load
	if w, _ := store.ParseW(load.Workload); w != store.WDefault {
		return cli.Invalid(fmt.Sprintf("-w is short for --workload, and %s is not a workload", w), "--w "+w.String())
	}
	if slices.Contains(workload.Names, r.setting.w) {
		return cli.Invalid(fmt.Sprintf("--w takes local, majority or all, and %s is a workload", r.setting.w), "-w "+r.setting.w)
	}
	if r.options.Claims, err = parseClaims(r.setting.claims); err != nil || !hasSetting(flags) {
		return err
	}
	var s guarantee.Setting
	var badMode, badLevel, badW error
	if flags.Changed("mode") {
		s.Mode, badMode = store.ParseMode(strings.ToLower(r.setting.mode))
	}
	s.Level, s.Bound, badLevel = store.ParseLevelBound(strings.ToLower(r.setting.level))
	s.W, badW = store.ParseW(strings.ToLower(r.setting.w))
	load.Setting = new(s.WithDefaults())
	bound, need := r.options.Bound(), r.options.MinDuration()
	if 0 < bound && bound <= 30*time.Second {
		need += 2*bound + 4*time.Second // for a fault that outlasts the bound
	}
	if !flags.Changed("time") {
		load.Duration = max(settingTime, need, 4*min(s.Bound, time.Minute))
	}
	if bound > 0 && 2*bound < load.Duration && !flags.Changed("rate") {
		load.Rate = min(load.Rate, float64(1+1500*time.Second/bound)) // the load replaces its keys after 6,000 operations or more
	}
	if !flags.Changed("clients") {
		load.Clients = workload.ClientsPerNode * r.world.nodes
	}
	return cmp.Or(badMode, badLevel, badW)
}

// parseClaims returns the claims with the names, each once.
func parseClaims(names []string) (claims []guarantee.Claim, err error) {
	for _, name := range names {
		claim, err := guarantee.Parse(name)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(claims, claim) {
			claims = append(claims, claim)
		}
	}
	return claims, nil
}
