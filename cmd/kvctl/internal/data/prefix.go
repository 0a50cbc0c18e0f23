package data

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
)

// The --prefix of delete and watch has two forms: "orders --prefix 7", and "orders/7 --prefix" as in
// get and etcdctl. A flag of pflag either takes the next word or never does, so the form is found
// before the command line is parsed.
const (
	hasBarePrefix = "bare-prefix" // annotates a command that takes both forms
	takesCommand  = "command"     // annotates such a command if it runs the words after --
	barePrefix    = "\x00"        // the value of --prefix in the second form; no argument can contain it
)

// AllowBarePrefix makes --prefix a flag without a value, if the command line is then valid and its
// only argument is KEYSPACE/PREFIX. It tries that on a second tree of commands, which newRoot builds.
func AllowBarePrefix(root *cobra.Command, args []string, newRoot func() *cobra.Command) {
	cmd, rest, err := root.Find(args)
	if err != nil || cmd.Annotations[hasBarePrefix] == "" || !slices.Contains(rest, "--prefix") {
		return
	}
	trial, _, _ := newRoot().Find(args)
	trial.Flag("prefix").NoOptDefVal = barePrefix
	if trial.ParseFlags(rest) != nil {
		return
	}
	own := trial.Flags().Args()
	if cmd.Annotations[takesCommand] != "" {
		// In "--prefix a/ -- orders" the only argument follows the --, which then just ends the flags.
		if plain, _, _ := newRoot().Find(args); plain.ParseFlags(rest) == nil && plain.Flags().NArg() == 1 && plain.ArgsLenAtDash() == 0 {
			return
		}
		own, _ = cutCommand(trial, own)
	}
	if len(own) == 1 && strings.Contains(own[0], "/") {
		cmd.Flag("prefix").NoOptDefVal = barePrefix
	}
}

// noteStar prints a note if a key or a prefix has a star, which ls and redis-cli take as a pattern.
// what is "key" or "prefix".
func noteStar(ui *cli.Console, command, keyspace, what, text string) {
	before, _, found := strings.Cut(text, "*")
	if !found {
		return
	}
	try := "kvctl " + command + " " + cli.ShellWord(keyspace+"/"+shown([]byte(before))) + " --prefix"
	if before == "" && command == "delete" { // it refuses an empty prefix
		try = "kvctl delete " + keyspace + " --prefix P"
	}
	ui.Progress("(the * in %s is a character of the %s, not a pattern; for all keys with a prefix: %s)", shown([]byte(text)), what, try)
}

// noteFolder prints a note on a terminal if a key ends with a slash, and was probably meant as a prefix. meaning says
// what the command does with the key.
func noteFolder(ui *cli.Console, command, keyspace, key, meaning string) {
	if strings.HasSuffix(key, "/") && cli.IsTerminal(ui.Err) {
		name := shown([]byte(key))
		ui.Progress("(%s %s; for the keys below it: kvctl %s %s --prefix %s)", name, meaning, command, keyspace, cli.ShellWord(name))
	}
}
