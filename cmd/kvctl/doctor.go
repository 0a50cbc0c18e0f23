package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/text/format"
)

func (a *app) doctorCommand() *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "find the problems of a cluster, and what to try", Args: takes(0, 0),
		Long: `doctor checks every node, and prints each problem with what to try. The effects of a failed
node stand below it. With -o json each effect on a group is a finding with the field caused_by.

A fault means that the cluster cannot serve everything it should, or has lost a copy of data;
the exit status is then 7. Warnings do not change the exit status. For nodes that publish
metrics (--admin), doctor also checks the disk and the requests that were refused.`,
		Example: `  kvctl doctor
  kvctl doctor -o json
  kvctl doctor --seeds 10.0.0.1:7400`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c localcluster.Cluster) error {
				found, err := examine(cmd.Context(), c)
				if err != nil {
					return err
				}
				d := doctor.Diagnose(found)
				if err := a.show(d, func() { a.diagnosisTable(d) }); err != nil {
					return err
				}
				if !d.Healthy {
					return errFailed
				}
				return nil
			})
		},
	}
}

// examine collects the state of all nodes for the diagnosis.
func examine(ctx context.Context, c localcluster.Cluster) (doctor.Examination, error) {
	state, err := survey(ctx, c)
	if err != nil {
		return doctor.Examination{}, err
	}
	e := doctor.Examine(ctx, c, state, glance)
	_, e.OwnProcesses = c.(*localcluster.Procs)
	_, e.InProcess = c.(*localcluster.Memory)
	return e, nil
}

func (a *app) diagnosisTable(d doctor.Diagnosis) {
	count, effects := map[string]int{}, 0
	for _, p := range d.Problems() {
		count[p.Severity]++
		effects += len(p.Effects)
		fmt.Fprintf(a.out, "%s %s\n  try: %s\n", a.severityMark(p.Severity), p.What, p.Try)
		a.effects(p)
	}
	if len(d.Unseen) > 0 {
		fmt.Fprintf(a.out, "the metrics of %s could not be read\n", format.List(d.Unseen))
	}
	looked := fmt.Sprintf("cluster %s: %s, %s", d.Name, format.Count(d.Nodes, "node"), format.Count(d.Groups, "group"))
	switch faults, warnings := count[doctor.Fault], count[doctor.Warning]; {
	case faults == 0 && warnings == 0:
		fmt.Fprintf(a.out, "%s %s, nothing is wrong\n", a.green("✓"), looked)
	case effects > 0:
		fmt.Fprintf(a.out, "%s; %s with %s, %s\n", looked, format.Count(faults, "fault"), format.Count(effects, "effect"), format.Count(warnings, "other warning"))
	default:
		fmt.Fprintf(a.out, "%s; %s, %s\n", looked, format.Count(faults, "fault"), format.Count(warnings, "warning"))
	}
}

// effects prints what follows from a problem. Only a fault has its own advice, for the case that the
// cause cannot be removed.
func (a *app) effects(p doctor.Problem) {
	var causes []string
	for _, f := range p.Effects {
		if !slices.Equal(causes, f.CausedBy) {
			causes = f.CausedBy
			fmt.Fprintf(a.out, "  because of %s:\n", format.List(causes))
		}
		fmt.Fprintf(a.out, "    %s %s\n", a.severityMark(f.Severity), f.What)
		if f.Severity == doctor.Fault {
			fmt.Fprintf(a.out, "      try: %s\n", f.Try)
		}
	}
}

func (a *app) severityMark(severity string) string {
	if severity == doctor.Warning {
		return "!"
	}
	return a.red("✗")
}
