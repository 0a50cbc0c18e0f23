package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestSameCommandRepeatsOnlyItsOwnFlags(t *testing.T) {
	var got string
	root, cmd := &cobra.Command{Use: "kvctl"}, &cobra.Command{Use: "restore"}
	cmd.Run = func(cmd *cobra.Command, _ []string) { got = strings.Join(SameCommand(cmd).Args, " ") }
	root.AddCommand(cmd)
	root.PersistentFlags().String("token", "", "")
	for _, name := range []string{"empty", "users", "unused", "yes"} {
		cmd.Flags().Bool(name, false, "")
	}
	cmd.Flags().UintSlice("group", nil, "")
	root.SetArgs(strings.Fields("restore - --token secret --empty --users=false --group 1 --group 2"))
	const want = "restore FILE --empty --group 1,2 --users=false --yes"
	if err := root.Execute(); err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
