package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
	"github.com/dialkv/dialkv/store"
)

// app is one invocation of kvctl: its streams and the values of the global flags.
type app struct {
	in       io.Reader
	out, err io.Writer
	getenv   func(string) string

	output  string   // table or json
	cluster string   // --cluster
	seeds   []string // --seeds
	certs   string   // --certs

	// remote opens the cluster that the seeds belong to.
	remote func() (*remote, error)

	// shell is the demo's cluster while the demo's shell executes a line, and nil otherwise. All
	// commands then work on that cluster.
	shell localcluster.Cluster
	typed *prompt // the prompt of that shell, which also reads the answers to a command's questions
	began bool    // the arguments and global flags are valid, and the command runs
}

// exitStatus is an error that only sets the exit status of kvctl. The details were printed before,
// so it matches errReported.
type exitStatus int

func (s exitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

func (exitStatus) Is(err error) bool { return err == errReported }

// errFailed is returned for a verdict other than pass, a hypothesis that did not hold, and an
// unhealthy cluster.
const errFailed = exitStatus(7)

// execute runs one command line and returns the exit status.
func (a *app) execute(ctx context.Context, args []string) int {
	a.output = guessOutput(args)
	a.remote = func() (*remote, error) { return openRemote(ctx, a.credentials()) }
	root := a.root()
	a.allowBarePrefix(root, args)
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	err := root.ExecuteContext(ctx)
	if err != nil && !a.began {
		err = a.usageError(root, args, err)
	}
	if err != nil && !errors.Is(err, errReported) {
		a.report(err)
	}
	return exitCode(err)
}

// errReported marks an error that was already printed.
var errReported = errors.New("reported")

func exitCode(err error) int {
	if status := exitStatus(0); errors.As(err, &status) {
		return int(status)
	}
	return nodeflags.ExitCode(err)
}

// guessOutput returns the value of -o, json or table, before the command line is parsed. Errors of
// parsing are then printed in the requested format.
func guessOutput(args []string) string {
	joined := strings.Join(args, "\x00") + "\x00"
	for _, form := range []string{"-o\x00json\x00", "-ojson\x00", "-o=json\x00", "--output\x00json\x00", "--output=json\x00"} {
		if strings.Contains(joined, form) {
			return "json"
		}
	}
	return "table"
}

// usageError returns cobra's error for a command line as a store.Error with a hint. An error that is a
// store.Error already is returned unchanged.
func (a *app) usageError(root *cobra.Command, args []string, err error) error {
	var e *store.Error
	if errors.As(err, &e) {
		return err
	}
	first, similar, _ := strings.Cut(strings.TrimSpace(err.Error()), "\n")
	e = &store.Error{Code: store.Invalid, Msg: strings.TrimSuffix(first, "."), Try: "kvctl help"}
	if similar != "" {
		e.Try = suggestion(root, first, similar)
	}
	if a.shell != nil {
		outside := &app{getenv: a.getenv}
		if cmd, _, err := outside.root().Find(args); err == nil && cmd.HasParent() {
			e.Try = "help, for the commands of this shell; " + cmd.CommandPath() + " works in another terminal, on other clusters"
		}
	}
	return e
}

// flagError returns the error for an invalid flag. If only the value is invalid, the error names the
// type that the flag takes.
func flagError(cmd *cobra.Command, err error) error {
	e := &store.Error{Code: store.Invalid, Msg: err.Error(), Try: cmd.CommandPath() + " --help"}
	var bad *pflag.InvalidValueError
	if !errors.As(err, &bad) {
		return e
	}
	takes := map[string]string{"duration": "a time such as 500ms or 5s", "float64": "a number", "int": "a whole number", "int64": "a whole number", "uint64": "a whole number"}
	if what := takes[bad.GetFlag().Value.Type()]; what != "" {
		e.Msg = fmt.Sprintf("--%s takes %s, not %q", bad.GetFlag().Name, what, bad.GetValue())
	}
	return e
}

// suggestion returns the hint for an unknown command. unknown is the first line of cobra's error, which
// quotes the name, and similar has the similar commands, one a line. Commands that begin with the
// name are preferred.
func suggestion(root *cobra.Command, unknown, similar string) string {
	_, unknown, _ = strings.Cut(unknown, `"`)
	unknown, _, _ = strings.Cut(unknown, `"`)
	var long, near []string
	for line := range strings.Lines(similar) {
		name, listed := strings.CutPrefix(strings.TrimRight(line, "\n"), "\t")
		if !listed {
			continue
		}
		cmd, _, _ := root.Find([]string{name, unknown}) // for "status", cobra lists its group, cluster
		near = append(near, cmd.CommandPath())
		if strings.HasPrefix(cmd.Name(), unknown) {
			long = append(long, cmd.CommandPath())
		}
	}
	if len(long) > 0 {
		near = long
	}
	return strings.Join(near, ", or ")
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "kvctl",
		Short: "kvctl runs, uses and tests dialkv clusters",
		Example: `  kvctl demo
  kvctl cluster start -n 3
  kvctl keyspace create orders --mode cp
  kvctl put orders/42 paid
  kvctl get orders/42 --level eventual --explain`,
		Version:       built().String(),
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := a.checkGlobalFlags(cmd); err != nil {
				return err
			}
			a.began = true
			return nil
		},
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.PersistentFlags().StringVarP(&a.output, "output", "o", a.output, "table or json")
	root.PersistentFlags().StringVar(&a.cluster, "cluster", "", "name of the cluster (default: KV_CLUSTER, or else the current one)")
	if a.shell == nil {
		root.PersistentFlags().StringSliceVar(&a.seeds, "seeds", nil, "select a cluster by the addresses of some of its nodes: HOST:PORT,… (default: KV_SEEDS, unless a cluster is named)")
	}
	if a.shell == nil {
		root.PersistentFlags().StringVar(&a.certs, "certs", "", "directory with the certificate of a client, for a cluster that uses TLS (default: with seeds KV_CERTS, or none; otherwise that of the cluster's own user)")
	}
	root.SetFlagErrorFunc(flagError)
	a.complete(root, "output", oneOf("table", "json"))
	a.complete(root, "cluster", a.clusterNames)
	a.addCommands(root)
	a.completeArguments(root)
	return root
}

// group returns a command that only holds subcommands. Its examples are the first example of each.
func group(use, short string, below ...*cobra.Command) *cobra.Command {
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
	cmd.AddCommand(below...)
	return cmd
}

// takes returns a check for at least least and at most most arguments. A negative most is no limit.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= least && (most < 0 || len(args) <= most) {
			return nil
		}
		return blameQuotes(strings.Join(args, " "), &store.Error{
			Code: store.Invalid,
			Msg:  "wrong number of arguments for " + cmd.CommandPath() + ": " + strconv.Itoa(len(args)),
			Try:  cmd.UseLine(),
		})
	}
}

// selectedSeeds returns the addresses of --seeds or else of KV_SEEDS, which yields to --cluster and
// KV_CLUSTER. Commands that only work on clusters of this machine do not use KV_SEEDS.
func (a *app) selectedSeeds() []string {
	if len(a.seeds) > 0 || a.shell != nil || a.cluster != "" || a.getenv("KV_CLUSTER") != "" {
		return a.seeds
	}
	return strings.FieldsFunc(a.getenv("KV_SEEDS"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// credentials returns the cluster of the seeds without its nodes, and what identifies kvctl there.
func (a *app) credentials() *remote {
	return &remote{seeds: a.selectedSeeds(), certs: cmp.Or(a.certs, a.getenv("KV_CERTS")), token: a.getenv("KV_TOKEN")}
}

// registry opens the list of the clusters that run as processes on this machine. It returns an
// error if --seeds was given.
func (a *app) registry() (*localcluster.Registry, error) {
	if len(a.seeds) > 0 {
		return nil, elsewhere()
	}
	return localcluster.OpenRegistry(a.getenv)
}

// clusterName returns the name of the selected cluster: the first that is set of own (the --name of
// a command), --cluster, KV_CLUSTER and the current cluster. If none is set, it returns Invalid.
func (a *app) clusterName(r *localcluster.Registry, own string) (string, error) {
	if name := cmp.Or(own, a.cluster, a.getenv("KV_CLUSTER"), r.Current()); name != "" {
		return name, nil
	}
	return "", &store.Error{Code: store.Invalid, Msg: "no cluster is selected", Try: "kvctl cluster start, or --cluster NAME"}
}

// procs opens the selected cluster of processes. own is the --name of a command, or empty. The
// caller releases the cluster.
func (a *app) procs(own string) (*localcluster.Procs, error) {
	r, err := a.registry()
	if err != nil {
		return nil, err
	}
	name, err := a.clusterName(r, own)
	if err != nil {
		return nil, err
	}
	p, err := r.Open(name, nodeCommandLine())
	if err != nil || a.certs == "" {
		return p, err
	}
	return p, p.UseCerts(a.certs)
}

// with calls do with the selected cluster, and then releases the cluster. If do returns Unavailable
// because no node runs, the error of with says so.
func (a *app) with(do func(localcluster.Cluster) error) error {
	c, release, err := a.open()
	if err != nil {
		return err
	}
	err = do(c)
	if errors.Is(err, store.Unavailable) && !errors.Is(err, errReported) {
		err = cmp.Or(stopped(c), err)
	}
	return errors.Join(err, release())
}

// stopped returns an error if no node of the cluster runs, for example after kvctl cluster stop or
// a reboot. It returns nil for clusters that are not processes started by kvctl.
func stopped(c localcluster.Cluster) error {
	p, ours := c.(*localcluster.Procs)
	if !ours {
		return nil
	}
	e, err := p.Entry()
	if err != nil || listed(e, false).Up > 0 {
		return err
	}
	none := &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("no node of cluster %s runs", e.Name), Try: "kvctl cluster start --name " + e.Name}
	if len(e.Nodes) > 0 && e.DiskFull(e.Nodes[0].ID) {
		none.Msg += ", and the disk of " + e.Dir + " is full"
		none.Try = "free space there, then " + none.Try
	}
	return none
}

// open returns the selected cluster. The caller calls release.
func (a *app) open() (c localcluster.Cluster, release func() error, err error) {
	if a.shell != nil {
		return a.shell, func() error { return nil }, nil // the demo closes it
	}
	if len(a.selectedSeeds()) > 0 {
		r, err := a.remote()
		if err != nil {
			return nil, nil, err
		}
		return r, r.Release, nil
	}
	p, err := a.procs("")
	if err != nil {
		return nil, nil, err
	}
	return p, p.Release, nil
}

// client calls do with a client of the selected cluster. The client enters the cluster at the node
// at or, if at is empty, chooses nodes itself.
func (a *app) client(ctx context.Context, at string, do func(*client.Client) error) error {
	open := func(c localcluster.Cluster) error {
		if err := stopped(c); err != nil {
			return err
		}
		cl, err := c.Client(ctx, at)
		if err != nil {
			return err
		}
		return errors.Join(do(cl), cl.Close())
	}
	if len(a.selectedSeeds()) > 0 {
		return open(a.credentials()) // the client discovers the other nodes itself
	}
	return a.with(open)
}

// nodeCommandLine returns the command that runs a node: the program kvnode in the directory of this
// program or, if there is none, this program.
func nodeCommandLine() []string {
	self, err := os.Executable()
	if err != nil {
		return []string{"kvnode"}
	}
	beside := strings.TrimSuffix(self, "kvctl") + "kvnode"
	if info, err := os.Stat(beside); strings.HasSuffix(self, "kvctl") && err == nil && info.Mode().IsRegular() {
		return []string{beside}
	}
	return []string{self, runNode}
}
