package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/store"
)

// completionTimeout is the time limit for finding the words that a shell offers.
const completionTimeout = time.Second

// complete registers the words that a shell offers for the value of a flag.
func (a *app) complete(cmd *cobra.Command, flag string, words func(context.Context) []string) {
	err := cmd.RegisterFlagCompletionFunc(flag, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return words(a.completing(cmd)), cobra.ShellCompDirectiveNoFileComp
	})
	if err != nil {
		panic("kvctl: " + err.Error()) // a flag that the command does not have
	}
}

// completing selects the cluster of the command's --name, if it has one, and returns its context.
func (a *app) completing(cmd *cobra.Command) context.Context {
	if name := named(cmd); name != "" {
		a.cluster = name
	}
	return cmd.Context()
}

// oneOf returns fixed words for complete.
func oneOf(words ...string) func(context.Context) []string {
	return func(context.Context) []string { return words }
}

// completeArguments makes a shell complete the arguments of cmd and its subcommands, as their usage
// lines name them. It skips commands that have their own completion.
func (a *app) completeArguments(cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		a.completeArguments(below)
	}
	if cmd.ValidArgsFunction != nil || cmd.ValidArgs != nil || !cmd.HasParent() {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(a.completing(cmd), completionTimeout)
		defer cancel()
		return a.argumentWords(ctx, placeholder(cmd, len(args)), typed)
	}
}

// placeholder returns the name of argument n (from 0) in the usage line of a command, or "" if
// there is none. The NAME of something that exists is returned as its kind, such as USER.
func placeholder(cmd *cobra.Command, n int) string {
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

// argumentWords returns the completions for a placeholder, of which the user has typed a part.
func (a *app) argumentWords(ctx context.Context, placeholder, typed string) ([]string, cobra.ShellCompDirective) {
	const whole, part = cobra.ShellCompDirectiveNoFileComp, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	switch placeholder {
	case "KEYSPACE", "KEYSPACE[/FROM", "KEYSPACE[/PREFIX":
		return a.keyspaceNames(ctx, ""), whole
	case "KEYSPACE/KEY", "KEYSPACE/PREFIX":
		return a.keyspaceNames(ctx, "/"), part
	case "NODE":
		return a.nodeNames(ctx), whole
	case "LINKS", "SIDES":
		return continuing(typed, a.nodeNames(ctx)), part
	case "CLUSTER":
		return a.clusterNames(ctx), whole
	case "USER":
		users, _ := a.accessNames(ctx)
		return users, whole
	case "ROLE":
		return a.roleNames(ctx), whole
	case "read,write":
		return continuing(typed, auth.All.Names()), whole
	case "FILE", "DIR", "A", "B", "COMMAND", "ARGS":
		return nil, cobra.ShellCompDirectiveDefault
	}
	return nil, whole
}

// continuing returns the names, each after the complete elements of a list such as "n1,n2|n".
func continuing(typed string, names []string) (words []string) {
	before := typed[:strings.LastIndexAny(typed, ",|>")+1]
	for _, name := range names {
		words = append(words, before+name)
	}
	return words
}

// The following functions return no names after an error, because a shell cannot show one.

// keyspaceNames returns the names of the keyspaces, each followed by the suffix.
func (a *app) keyspaceNames(ctx context.Context, suffix string) (names []string) {
	_ = a.with(func(c localcluster.Cluster) error {
		t, err := topology(ctx, c)
		for _, k := range t.Keyspaces {
			if k.ID != store.CatalogKeyspace {
				names = append(names, k.Name+suffix)
			}
		}
		return err
	})
	return names
}

func (a *app) nodeNames(context.Context) (names []string) {
	_ = a.with(func(c localcluster.Cluster) error {
		names = c.Nodes()
		return nil
	})
	return names
}

func (a *app) clusterNames(context.Context) (names []string) {
	if r, err := a.registry(); err == nil {
		names, _ = r.Names()
	}
	return names
}

// accessNames returns the names of the users, and those of the roles that have rights or users.
func (a *app) accessNames(ctx context.Context) (users, roles []string) {
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	list, _ := a.listAccess(ctx)
	for _, u := range list.GetUsers() {
		users, roles = append(users, u.GetName()), append(roles, u.GetRoles()...)
	}
	for _, r := range list.GetRoles() {
		roles = append(roles, r.GetName())
	}
	return users, roles
}

// roleNames returns the names of the roles, including the one that each user has.
func (a *app) roleNames(ctx context.Context) []string {
	names := slices.Concat(a.accessNames(ctx))
	slices.Sort(names)
	return slices.Compact(names)
}
