// Package tutorial has the commands that teach: kvctl demo, lab and explain. They start clusters of their
// own, and never use the selected one.
package tutorial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Commands builds the commands of this package. Each method returns a new command.
type Commands struct {
	ui      *cli.Console
	execute Executor
}

// Executor runs a command line of the demo's shell on the demo's cluster, and prints its result or
// its error to ui.
type Executor func(ctx context.Context, ui *cli.Console, c localcluster.Cluster, session *target.Session, args []string)

// New returns commands that print to ui. The demo's shell passes its lines to execute.
func New(ui *cli.Console, execute Executor) *Commands { return &Commands{ui, execute} }

// The demo's keyspaces.
const (
	orders = "orders"
	carts  = "carts"
)

// demo is a cluster in this process, with two keyspaces.
type demo struct {
	ui      *cli.Console
	execute Executor
	cluster localcluster.Cluster
	session target.Session // of the shell
	seed    int64
	report  string // directory for the tour's report
	web     string // address of the page; "" for no page
	webAny  bool   // if the port is taken, use another

	lessons   []lessons.File     // of --lesson
	homework  challenge.Homework // the challenges of the page
	classroom string             // address of the students' page; "" for no page

	orders, carts shard.Keyspace
}

// Demo returns the command kvctl demo.
func (cs *Commands) Demo() *cobra.Command { return (&demo{ui: cs.ui, execute: cs.execute}).command() }

func (d *demo) command() *cobra.Command {
	var nodes int
	var tour bool
	var homework string
	var ownLessons fileList
	var challenges []string
	const webAt = "127.0.0.1:7070"
	cmd := &cobra.Command{
		Use: "demo", Short: "try a cluster in this process: a shell on a terminal, otherwise a tour", Args: d.classroomAddress,
		Example: `  kvctl demo
  kvctl demo --web 127.0.0.1:8000
  kvctl demo --lesson mine.yaml --classroom
  kvctl demo --challenge mine.yaml
  kvctl demo --homework week3.yaml
  kvctl demo --tour --seed 7`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if nodes < 3 || nodes > 7 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("-n is %d, it must be between 3 and 7", nodes), Try: "-n 5"}
			}
			tour = tour || !cli.IsTerminal(d.ui.In)
			if d.webAny = !cmd.Flags().Changed("web"); d.webAny && tour {
				d.web = "" // the tour would end before anybody could open the page
			}
			if err := checkWeb(d.web); err != nil {
				return err
			}
			if err := d.checkLessons(ownLessons...); err != nil {
				return err
			}
			if err := d.loadChallenges(homework, challenges); err != nil {
				return err
			}
			for d.seed == 0 {
				d.seed = rand.Int64()
			}
			return d.run(cmd.Context(), nodes, tour)
		},
	}
	f := cmd.Flags()
	f.IntVarP(&nodes, "nodes", "n", 5, "number of nodes")
	f.BoolVar(&tour, "tour", false, "play the tour, even on a terminal")
	f.StringVar(&d.report, "keep", "demo-report", "directory for the tour's report and histories")
	f.StringVar(&d.web, "web", webAt, "loopback address of the web UI, or none (without --web: another port if this one is taken, and no web UI with --tour)")
	f.Var(&ownLessons, "lesson", "file of a lesson that the web UI offers besides the built-in ones; may be repeated (default: none)")
	f.StringArrayVar(&challenges, "challenge", nil, "file of a challenge that the web UI offers after the built-in ones; may be repeated (default: none)")
	f.StringVar(&homework, "homework", "",
		"homework file: the web UI offers only its challenges, in the variant of the student (default: none)")
	f.StringVar(&d.classroom, "classroom", "", "let students vote on the questions of lessons, at this address of this machine (without a value: its first address, port 7071)")
	f.Lookup("classroom").NoOptDefVal = ownAddress
	f.Int64Var(&d.seed, "seed", 0, "seed for the tour's load and faults (default: random)")
	return cmd
}

func (d *demo) run(ctx context.Context, nodes int, tour bool) error {
	began := time.Now()
	starting, cancel := context.WithTimeout(ctx, target.StartTimeout)
	defer cancel()
	cfg := target.MemoryConfig(nodes, d.seed)
	cfg.Ports = !tour
	c, err := localcluster.NewMemory(starting, cfg)
	if err != nil {
		return err
	}
	d.cluster = c
	up := time.Since(began)
	if err = d.create(starting); err == nil {
		err = d.show(ctx, c, func() error {
			if tour {
				return d.tour(ctx, up)
			}
			if err := d.printSeeds(); err != nil {
				return err
			}
			return d.shell(ctx, up)
		})
	}
	return errors.Join(err, c.Close())
}

// printSeeds prints how other programs reach the cluster. The demo is not in the registry of clusters, so it leaves
// nothing behind when it is killed.
func (d *demo) printSeeds() error {
	cfg, err := d.cluster.Outside()
	if err == nil {
		seeds := cfg.Seeds[:min(len(cfg.Seeds), 2)] // more would not fit on the line
		d.ui.Progress("in another terminal: kvctl get %s/k1 --seeds %s", orders, strings.Join(seeds, ","))
	}
	return err
}

// create creates the two keyspaces, each with a replica on every node, and waits until orders has a
// leader.
func (d *demo) create(ctx context.Context) (err error) {
	replicas := uint32(len(d.cluster.Nodes()))
	d.carts, err = target.CreateKeyspace(ctx, d.cluster, &kvpb.CreateKeyspaceRequest{Name: carts, Mode: "ap", Replicas: replicas, Conflict: "siblings"})
	if err == nil {
		d.orders, err = target.CreateKeyspace(ctx, d.cluster, &kvpb.CreateKeyspaceRequest{Name: orders, Mode: "cp", Replicas: replicas})
	}
	if err == nil {
		_, _, err = d.awaitLeader(ctx, d.cluster.Nodes())
	}
	return err
}

// awaitLeader waits until one of the nodes leads orders, and returns the leader of the latest term and that term.
// After a cut, pass the nodes of one side: the leader that was cut off takes a moment to resign.
func (d *demo) awaitLeader(ctx context.Context, among []string) (leader string, term uint64, err error) {
	for range sleep.Ticks(ctx, look) {
		k, _ := clusterstate.Ask(ctx, d.cluster, among, target.StatusTimeout).Keyspace(orders)
		if g := k.Group(0); g.Leader != "" {
			return g.Leader, g.LeaderTerm, nil
		}
	}
	return "", 0, contract.Expired(ctx, "a leader of "+orders)
}

// greeting describes the new cluster on one line. It waits for the leader of orders, which may just
// have changed on a busy machine.
func (d *demo) greeting(ctx context.Context, up time.Duration) string {
	waiting, cancel := context.WithTimeout(ctx, target.StartTimeout)
	defer cancel()
	leader, _, _ := d.awaitLeader(waiting, d.cluster.Nodes()) // after a time-out the greeting shows no leader
	return fmt.Sprintf("%s %d nodes in %s, in memory until exit: %s (cp, leader %s), %s (ap)",
		d.ui.Green("✓"), len(d.cluster.Nodes()), format.Duration(up), orders, format.Dash(leader), carts)
}

// firstSteps is the last line of the banner.
const firstSteps = "try: put orders/k1 v1, then net isolate n1. Type help for all commands."

const shellHelp = `commands, each with --help (Tab completes, Ctrl-C stops a command):
  put orders/k1 v1        get orders/k1 --level eventual --at n1 --explain
  put carts/u1 milk       get carts/u1         put orders/tmp x --ttl 5s
  cas orders/k1 v1 v2     delete orders/k1     incr orders/n 5
  scan orders --prefix k --reverse             lease list orders
  watch orders --all --from 1 --timeout 1s
  txn orders --if 'version(k1) = 0' --then 'put k1 v' --else 'get k1'
  net partition n1,n2|n3,n4,n5    net isolate n1      net heal
  net delay n1,n2 80ms±10ms       net skew n2 +30s    net show
  node list | kill n1 | restart n1 | kill leader:orders
  keyspace list | show carts | create NAME --mode ap --conflict lww
  snapshot save orders FILE | verify FILE | restore FILE
  status    explain bounded    bench orders --time 5s    exit
All commands share one session, like one client. new-session starts another.
`

// shell executes kvctl commands on the demo's cluster until exit, the end of the input, or Ctrl-C
// at the prompt. Ctrl-C during a command ends only the command.
func (d *demo) shell(ctx context.Context, up time.Duration) error {
	d.ui.AcceptInterrupt()
	signal.Reset(os.Interrupt) // the handler of main would end ctx
	between := make(chan os.Signal, 1)
	signal.Notify(between, os.Interrupt) // ignores an interrupt that arrives just after a command
	defer signal.Stop(between)
	fmt.Fprintln(d.ui.Out, d.greeting(ctx, up))
	fmt.Fprintln(d.ui.Out, firstSteps)
	typed := d.ui.NewPrompt()
	for {
		waiting, stop := signal.NotifyContext(ctx, os.Interrupt)
		line, err := typed.ReadLine(waiting, "kvctl> ", d.completer(ctx))
		stop()
		switch {
		case errors.Is(err, io.EOF) || errors.Is(err, context.Canceled):
			fmt.Fprintln(d.ui.Out) // ends the line of the prompt
			return nil
		case err != nil:
			return err
		case !d.line(ctx, typed, line):
			return nil
		}
	}
}

// line executes one line and reports whether the shell continues.
func (d *demo) line(ctx context.Context, typed *cli.Prompt, line string) bool {
	words, err := cli.SplitWords(line)
	switch {
	case err != nil:
		fmt.Fprintf(d.ui.Err, "error: %v\ntry: a closing quote\n", err)
		return true
	case len(words) == 0:
		return true
	case words[0] == "exit" || words[0] == "quit":
		return false
	case words[0] == "new-session":
		d.session = target.Session{}
		return true
	case words[0] == "help" || words[0] == "?":
		fmt.Fprint(d.ui.Out, shellHelp)
		return true
	case words[0] == "kvctl": // examples in the docs begin with it
		words = words[1:]
	}
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	inner := *d.ui // each line has its own -o
	inner.Prompt = typed
	d.execute(ctx, &inner, d.cluster, &d.session, words)
	return true
}
