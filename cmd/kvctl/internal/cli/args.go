package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/store"
)

// Group returns a command that only holds subcommands. Its examples are the first example of each.
func Group(use, short string, below ...*cobra.Command) *cobra.Command {
	var examples, names []string
	for _, c := range below {
		first, _, _ := strings.Cut(c.Example, "\n")
		examples, names = append(examples, first), append(names, c.Name())
	}
	cmd := &cobra.Command{
		Use: use, Short: short, Example: strings.Join(examples, "\n"),
		SuggestFor: names, // "kvctl status" then suggests this group
	}
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return cmd.Help()
		}
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("%s has no command %q", cmd.CommandPath(), args[0]),
			Try: cmd.CommandPath() + " " + strings.Join(names, ", "),
		}
	}
	cmd.SetFlagErrorFunc(func(at *cobra.Command, err error) error {
		if args := at.Flags().Args(); at == cmd && len(args) > 0 {
			return cmd.RunE(cmd, args) // the flag belongs to the subcommand, whose name is wrong
		}
		return cmd.Parent().FlagErrorFunc()(at, err)
	})
	for _, name := range slices.Concat(synonym.Faults...) {
		if i := slices.Index(names, synonym.Resolve(name, names...)); i >= 0 && names[i] != name {
			below[i].Aliases = append(below[i].Aliases, name)
		}
	}
	cmd.AddCommand(below...)
	return cmd
}

// RangeArgs returns a check that the number of arguments is between least and most. A negative most
// is no limit.
func RangeArgs(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= least && (most < 0 || len(args) <= most) {
			return nil
		}
		try := cmd.UseLine()
		if most == 0 && len(args) == 1 && cmd.InheritedFlags().Lookup("name") != nil {
			try = cmd.CommandPath() + " --name " + args[0]
		}
		return NoteQuotes(strings.Join(args, " "), Invalid("wrong number of arguments for %s: %d", try, cmd.CommandPath(), len(args)))
	}
}

// SplitKeyspace splits KEYSPACE or KEYSPACE/REST at the first slash, and checks the name of the keyspace.
func SplitKeyspace(arg string) (keyspace, rest string, err error) {
	keyspace, rest, _ = strings.Cut(arg, "/")
	return keyspace, rest, contract.CheckName("keyspace", keyspace)
}

// LevelOptions returns the option for the value of --level, or none if it is empty.
func LevelOptions(text string) ([]client.Option, error) {
	if name, bound, ok := strings.Cut(text, ":"); ok {
		text = name + ":" + withoutDays(bound)
	}
	level, bound, err := store.ParseLevelBound(text)
	switch {
	case err != nil:
		return nil, err
	case level == store.LevelDefault:
		return nil, nil
	case level == store.Bounded:
		return []client.Option{client.Bounded(bound)}, nil
	}
	return []client.Option{client.At(level)}, nil
}

// CheckWritable returns an error if atomicfile.WriteFile would fail. Commands call it before they do
// work whose result could then not be saved.
func CheckWritable(path string) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return err
	}
	return errors.Join(tmp.Close(), os.Remove(tmp.Name()))
}

// Complete registers the words that a shell offers for the value of a flag.
func Complete(cmd *cobra.Command, flag string, words ...string) {
	CompleteFunc(cmd, flag, func(*cobra.Command) []string { return words })
}

// CompleteFunc is like Complete, but calls words only when the shell asks. It panics if the command
// does not have the flag.
func CompleteFunc(cmd *cobra.Command, flag string, words func(*cobra.Command) []string) {
	err := cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return words(cmd), cobra.ShellCompDirectiveNoFileComp
	})
	if err != nil {
		panic("kvctl: " + err.Error())
	}
}

// CompleteLevel registers the words that a shell offers for --level.
func CompleteLevel(cmd *cobra.Command) {
	words := slices.Clone(store.LevelNames)
	words[slices.Index(words, store.Bounded.String())] = "bounded:2s"
	Complete(cmd, "level", words...)
}

// Placeholder returns the name of argument n (from 0) in the usage line of a command, or "" if
// there is none. The NAME of something that exists is returned as its kind, such as USER.
func Placeholder(cmd *cobra.Command, n int) string {
	form, _, _ := strings.Cut(cmd.Use, " | ")
	form, _, _ = strings.Cut(strings.NewReplacer("[-- ", "", "[--", "--").Replace(form), " --")
	words := strings.Fields(form)[1:]
	if last := len(words) - 1; last >= 0 && n > last && strings.ContainsAny(words[last], "….") {
		n = last
	}
	if n >= len(words) {
		return ""
	}
	word := strings.Trim(words[n], "[]….")
	if kind := cmd.Parent().Name(); word == "NAME" && cmd.Name() != "create" && slices.Contains([]string{"keyspace", "user", "role"}, kind) {
		return strings.ToUpper(kind)
	}
	return word
}

// SameCommand returns the step that runs cmd again, with its arguments and its own flags, and without asking for
// confirmation. A backup that was read from standard input becomes advice.File.
func SameCommand(cmd *cobra.Command) advice.Step {
	args := append(strings.Fields(cmd.CommandPath())[1:], cmd.Flags().Args()...)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}
		switch {
		case f.Name == "yes", f.Changed && value == f.NoOptDefVal && value != "":
			args = append(args, "--"+f.Name)
		case f.Changed && f.NoOptDefVal != "":
			args = append(args, "--"+f.Name+"="+value)
		case f.Changed:
			args = append(args, "--"+f.Name, value)
		}
	})
	if i := slices.Index(args, "-"); i >= 0 {
		args[i] = advice.File
	}
	return advice.Kvctl(args...)
}
