package sim_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/internal/backupcheck"
)

// TestBackupsAreSavedAmongFaults uses the faults of -sim.faults.
func TestBackupsAreSavedAmongFaults(t *testing.T) {
	linktest.Long(t)
	plan := bugs.Plan{Workload: "register", Faults: strings.Split(*faults, ","), Short: true, Backups: true}
	outcome := judge(t, record(t, plan.Options(bugs.Pace{Length: time.Minute, Rate: 40}, *seed), plan.Cluster(*seed)))
	judged := slices.ContainsFunc(outcome.Checkers, func(c check.Result) bool { return c.Name == backupcheck.Name })
	if outcome.Verdict != check.Pass || !judged {
		t.Errorf("verdict %s; the backups were judged: %v", outcome.Verdict, judged)
	}
}
