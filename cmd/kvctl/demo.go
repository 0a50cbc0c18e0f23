package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// The demo's keyspaces.
const (
	orders = "orders"
	carts  = "carts"
)

// demo is a cluster in this process, with two keyspaces.
type demo struct {
	app     *app
	cluster localcluster.Cluster
	seed    int64
	report  string // directory for the tour's report
	web     string // address of the page; "" for no page
	webAny  bool   // if the port is taken, use another

	lesson     *lessons.File // of --lesson, or nil
	challenges []*challenge.Challenge
	classroom  string // address of the students' page; "" for no page

	orders, carts shard.Keyspace
}

func (a *app) demoCommand() *cobra.Command { return (&demo{app: a}).command() }

func (d *demo) command() *cobra.Command {
	var nodes int
	var tour bool
	var lesson string
	var challenges []string
	const webAt = "127.0.0.1:7070"
	cmd := &cobra.Command{
		Use: "demo", Short: "try a cluster in this process: a shell on a terminal, otherwise a tour", Args: d.classroomAddress,
		Example: `  kvctl demo
  kvctl demo --web 127.0.0.1:8000
  kvctl demo --lesson mine.yaml --classroom
  kvctl demo --challenge mine.yaml
  kvctl demo --tour --seed 7`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if nodes < 3 || nodes > 7 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d nodes, it must be between 3 and 7", nodes), Try: "-n 5"}
			}
			tour = tour || !terminal(d.app.in)
			if d.webAny = !cmd.Flags().Changed("web"); d.webAny && tour {
				d.web = "" // the tour would end before anybody could open the page
			}
			if err := checkWeb(d.web); err != nil {
				return err
			}
			if err := d.checkLessons(lesson); err != nil {
				return err
			}
			if err := d.loadChallenges(challenges); err != nil {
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
	f.StringVar(&d.web, "web", webAt, "loopback address of the web page, or none (without --web: another port if this one is taken, and no page with --tour)")
	f.StringVar(&lesson, "lesson", "", "file of a lesson that the page shows beside its own (default: none)")
	f.StringArrayVar(&challenges, "challenge", nil, "file of a challenge that the page offers after the built-in ones; may be repeated (default: none)")
	f.StringVar(&d.classroom, "classroom", "", "let students vote on the questions of lessons, at this address of this machine (without a value: its first address, port 7071)")
	f.Lookup("classroom").NoOptDefVal = ownAddress
	f.Int64Var(&d.seed, "seed", 0, "seed for the tour's load and faults (default: random)")
	return cmd
}

func (d *demo) run(ctx context.Context, nodes int, tour bool) error {
	began := time.Now()
	starting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	c, err := localcluster.NewMemory(starting, memoryConfig(nodes, d.seed))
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
			return d.shell(ctx, up)
		})
	}
	return errors.Join(err, c.Close())
}

// create creates the two keyspaces, each with a replica on every node, and waits until orders has a
// leader.
func (d *demo) create(ctx context.Context) (err error) {
	replicas := uint32(len(d.cluster.Nodes()))
	d.carts, err = create(ctx, d.cluster, &kvpb.CreateKeyspaceRequest{Name: carts, Mode: "ap", Replicas: replicas, Conflict: "siblings"})
	if err == nil {
		d.orders, err = create(ctx, d.cluster, &kvpb.CreateKeyspaceRequest{Name: orders, Mode: "cp", Replicas: replicas})
	}
	if err == nil {
		_, _, err = d.awaitLeader(ctx, d.cluster.Nodes())
	}
	return err
}

// awaitLeader waits until one of the nodes leads orders, and returns that node and its term.
func (d *demo) awaitLeader(ctx context.Context, among []string) (leader string, term uint64, err error) {
	tick := time.NewTicker(look)
	defer tick.Stop()
	for {
		if leader, term = d.leader(ctx, among); leader != "" {
			return leader, term, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return "", 0, store.Expired(ctx, "a leader of "+orders)
		}
	}
}

// greeting describes the new cluster on one line. It waits for the leader of orders, which may just
// have changed on a busy machine.
func (d *demo) greeting(ctx context.Context, up time.Duration) string {
	waiting, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	leader, term, _ := d.awaitLeader(waiting, d.cluster.Nodes()) // after a time-out the greeting shows no leader
	return fmt.Sprintf("%s %d nodes in %s, in memory, gone on exit      cp %q: leader %s, term %d      ap %q: %d replicas",
		d.app.green("✓"), len(d.cluster.Nodes()), format.Duration(up), orders, format.Dash(leader), term, carts, len(d.carts.Members(0)))
}

// leader returns the node among those given that leads orders in the latest term, or "".
// After a cut, pass the nodes of one side: the leader that was cut off takes a moment to resign.
func (d *demo) leader(ctx context.Context, among []string) (leader string, term uint64) {
	k, _ := clusterstate.Ask(ctx, d.cluster, among, glance).Keyspace(orders)
	g := k.Group(0)
	return g.Leader, g.LeaderTerm
}
