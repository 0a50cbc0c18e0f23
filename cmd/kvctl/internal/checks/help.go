package checks

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the column at which the descriptions of grouped flags wrap.
const helpWidth = 100

// flagGroup is a section in the help of a command.
type flagGroup struct {
	title string
	names []string
}

// groupFlags makes the help of a command list its flags in sections. A flag that no group names is listed with
// the global ones.
func groupFlags(cmd *cobra.Command, groups []flagGroup) {
	cmd.SetUsageFunc(func(cmd *cobra.Command) error {
		out, listed := cmd.OutOrStderr(), map[string]bool{}
		fmt.Fprintf(out, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
		for _, g := range groups {
			section := &pflag.FlagSet{}
			for _, name := range g.names {
				section.AddFlag(cmd.Flags().Lookup(name))
				listed[name] = true
			}
			fmt.Fprintf(out, "\n%s:\n%s", g.title, section.FlagUsagesWrapped(helpWidth))
		}
		rest := &pflag.FlagSet{SortFlags: true}
		for _, flags := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
			flags.VisitAll(func(f *pflag.Flag) {
				if !listed[f.Name] {
					rest.AddFlag(f)
				}
			})
		}
		_, err := fmt.Fprintf(out, "\nGlobal Flags:\n%s", rest.FlagUsagesWrapped(helpWidth))
		return err
	})
}
