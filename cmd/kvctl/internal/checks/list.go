package checks

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

// listed is a workload or a fault.
type listed struct {
	Name        string `json:"name"`
	Description string `json:"description"`
}

func (cs *Commands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "list the workloads and faults of check run", Args: cli.RangeArgs(0, 0),
		Example: "  kvctl check list\n  kvctl check list -o json",
		RunE: func(*cobra.Command, []string) error {
			workloads, faults := listOf(workload.Descriptions), listOf(nemesis.Descriptions)
			return cs.ui.Show(map[string][]listed{"workloads": workloads, "faults": faults}, func() {
				cs.printList("Workloads (--workload):", workloads)
				cs.printList("\nFaults (--nemesis):", faults)
			})
		},
	}
}

func listOf(descriptions map[string]string) (list []listed) {
	for _, name := range slices.Sorted(maps.Keys(descriptions)) {
		list = append(list, listed{name, descriptions[name]})
	}
	return list
}

func (cs *Commands) printList(title string, list []listed) {
	fmt.Fprintln(cs.ui.Out, title)
	for _, l := range list {
		fmt.Fprintf(cs.ui.Out, "  %-17s %s\n", l.Name, l.Description)
	}
}
