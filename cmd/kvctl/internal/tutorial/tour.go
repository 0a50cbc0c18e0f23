package tutorial

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

const (
	strongTimeout   = time.Second      // of a request to the minority
	electionTimeout = 15 * time.Second // for the majority to have a leader
	healTimeout     = 30 * time.Second // for all replicas to be equal
	look            = 10 * time.Millisecond
)

// tour shows one partition from both of its sides.
type tour struct {
	*demo
	minority, majority []string
	low, high          *client.Client // clients that connect to a node of each side
	broken             []string       // hypotheses that did not hold
	undecided          []string       // workloads with too few operations for a verdict
	said               strings.Builder
}

// tour separates the leader of orders from the majority, queries both sides, and heals the
// partition. Then it runs workloads under further partitions and checks their histories.
func (d *demo) tour(ctx context.Context, up time.Duration) error {
	t := &tour{demo: d}
	t.say("%s", d.greeting(ctx, up))
	if err := t.prepare(ctx); err != nil {
		if ctx.Err() != nil {
			return err
		}
		return &store.Error{
			Code: store.Unavailable, Msg: "the demo's nodes did not agree on a leader and a first value in time: this machine is too busy",
			Try: "kvctl demo --tour, with fewer other programs",
		}
	}
	defer t.low.Close()
	defer t.high.Close()
	if err := t.probe(ctx); err != nil {
		return err
	}
	if err := t.heal(ctx); err != nil {
		return err
	}
	if err := t.check(ctx); err != nil {
		return err
	}
	switch {
	case len(t.broken) > 0:
		d.ui.Progress("did not hold: %s\ntry: kvctl demo --tour --seed %d", strings.Join(t.broken, "; "), d.seed)
	case len(t.undecided) > 0:
		d.ui.Progress("not checked: %s\ntry: kvctl demo --tour, with fewer other programs", strings.Join(t.undecided, ", "))
	default:
		return nil
	}
	return cli.ErrFailed
}

// say prints a line and records it for the report.
func (t *tour) say(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	fmt.Fprintln(&t.said, line)
	if !t.ui.WantsJSON() {
		fmt.Fprintln(t.ui.Out, line)
	}
}

// holds returns the mark of a hypothesis, and records it if it did not hold.
func (t *tour) holds(what string, held bool) string {
	if !held {
		t.broken = append(t.broken, what)
	}
	return t.ui.Mark(held)
}

// prepare chooses the sides, with the leader in the minority, and waits until every replica has the
// first value.
func (t *tour) prepare(ctx context.Context) error {
	nodes := t.cluster.Nodes()
	leader, _, err := t.awaitLeader(ctx, nodes)
	if err != nil {
		return err
	}
	t.minority = []string{leader}
	for _, name := range nodes {
		if name != leader && len(t.minority) < (len(nodes)-1)/2 {
			t.minority = append(t.minority, name)
		} else if name != leader {
			t.majority = append(t.majority, name)
		}
	}
	slices.Sort(t.minority)
	if t.low, err = t.cluster.Client(ctx, t.minority[0]); err != nil {
		return err
	}
	if t.high, err = t.cluster.Client(ctx, t.majority[0]); err != nil {
		return err
	}
	if _, err = t.low.Keyspace(orders).Put(ctx, "order", []byte("v1"), client.WithTimeout(electionTimeout)); err != nil {
		return err
	}
	return t.everywhere(ctx, t.orders, func(views []string) bool { return views[0] != "" && alike(views) })
}

// probe partitions the cluster and prints the answers of both sides.
func (t *tour) probe(ctx context.Context) error {
	nodes := t.cluster.Nodes()
	rules, err := link.ParsePartition(link.FormatPartition(t.minority, t.majority), nodes)
	if err != nil {
		return err
	}
	if err := t.cluster.SetFaults(ctx, rules); err != nil {
		return err
	}
	began := time.Now()
	t.say("✂ network partition %s, after a put of v1 to orders; the majority then writes v2", link.DescribeRules(rules, nodes))
	t.row("", strings.Join(t.minority, ",")+" (minority)", strings.Join(t.majority, ",")+" (majority)")
	elected := t.elected(ctx, began)
	t.row("orders  strong get", t.strongLow(ctx), t.strongHigh(ctx)+elected)
	t.row("orders  eventual get", t.eventual(ctx, t.low, "minority", "v1"), t.eventual(ctx, t.high, "majority", "v2"))
	mine, yours := t.low.NewSession(), t.high.NewSession()
	t.row("carts   put", t.put(ctx, t.low, mine, "minority", "milk"), t.put(ctx, t.high, yours, "majority", "bread"))
	t.row("carts   causal get", t.causal(ctx, t.low, mine, "minority", "milk"), t.causal(ctx, t.high, yours, "majority", "bread"))
	return nil
}

func (t *tour) row(what, low, high string) {
	t.say("%s%s%s", pad(what, 22), pad(low, 35), high)
}

// pad appends spaces up to a width in characters, and at least two. It does not count the escape
// sequences of a colour.
func pad(s string, width int) string {
	seen := utf8.RuneCountInString(s)
	if strings.Contains(s, "\x1b[") {
		seen -= len("\x1b[32m") + len("\x1b[0m")
	}
	return s + strings.Repeat(" ", max(2, width-seen))
}

// elected waits until the majority has a leader, writes v2 there, and returns a description of the
// election. The writes have a short timeout, so that none waits long for the old leader.
func (t *tour) elected(ctx context.Context, cut time.Time) string {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	leader, term, err := t.awaitLeader(ctx, t.majority)
	took := time.Since(cut)
	if t.holds("the majority elects a leader", err == nil); err != nil {
		return "  (no leader in " + format.Duration(took) + ")"
	}
	for {
		_, err = t.high.Keyspace(orders).Put(ctx, "order", []byte("v2"), client.WithTimeout(strongTimeout))
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	t.holds("the majority still accepts writes to orders", err == nil)
	return fmt.Sprintf("  (new leader %s, term %d, elected in %s)", leader, term, format.Duration(took))
}

func (t *tour) strongLow(ctx context.Context) string {
	began := time.Now()
	item, err := t.low.Keyspace(orders).Get(ctx, "order", client.At(store.Strong), client.WithTimeout(strongTimeout))
	took := time.Since(began)
	refused := errors.Is(err, store.Unavailable) || errors.Is(err, store.NotLeader)
	t.holds("the minority rejects a strong read", refused)
	return fmt.Sprintf("%s %s after %s", t.ui.Red("✗"), readText(item, err), format.Duration(took))
}

func (t *tour) strongHigh(ctx context.Context) string {
	began := time.Now()
	item, err := t.high.Keyspace(orders).Get(ctx, "order", client.At(store.Strong), client.WithTimeout(electionTimeout))
	mark := t.holds("the majority serves a strong read of v2", err == nil && string(item.Value) == "v2")
	return fmt.Sprintf("%s %s in %s", mark, readText(item, err), format.Duration(time.Since(began)))
}

func readText(item client.Item, err error) string {
	switch {
	case err != nil:
		return string(store.AsError(err).Code)
	case !item.Found:
		return "read nothing"
	}
	return "read " + string(item.Value)
}

func (t *tour) eventual(ctx context.Context, side *client.Client, name, want string) string {
	item, err := side.Keyspace(orders).Get(ctx, "order", client.At(store.Eventual), client.In(side.NewSession()))
	got := string(item.Value)
	// At this level a replica of the majority may lag behind its leader.
	held := got == want || name == "majority" && got == "v1"
	s := t.holds("the "+name+" reads "+want+" at eventual", err == nil && held) + " " + readText(item, err)
	if item.Proof.Fresh {
		s += ", at most " + format.Duration(item.Proof.Staleness) + " stale"
	}
	return s
}

func (t *tour) put(ctx context.Context, side *client.Client, s *client.Session, name, value string) string {
	_, err := side.Keyspace(carts).Put(ctx, "cart", []byte(value), client.In(s))
	mark := t.holds("the "+name+" accepts a put to carts", err == nil)
	if err != nil {
		return mark + " " + string(store.AsError(err).Code)
	}
	return mark + " wrote " + value
}

func (t *tour) causal(ctx context.Context, side *client.Client, s *client.Session, name, want string) string {
	item, err := side.Keyspace(carts).Get(ctx, "cart", client.At(store.Causal), client.In(s))
	return t.holds("the "+name+"'s session reads its own write", err == nil && string(item.Value) == want) + " " + readText(item, err)
}

// heal removes the partition and waits until all replicas are equal.
func (t *tour) heal(ctx context.Context) error {
	if err := t.cluster.SetFaults(ctx, nil); err != nil {
		return err
	}
	began := time.Now()
	both := func(views []string) bool {
		return alike(views) && strings.Contains(views[0], "milk") && strings.Contains(views[0], "bread")
	}
	v2 := func(views []string) bool { return alike(views) && strings.Contains(views[0], "v2") }
	err := t.everywhere(ctx, t.carts, both)
	conflict := "every replica keeps both milk and bread"
	mark := t.holds("carts keeps both values of the conflict, on every replica", err == nil)
	if err != nil {
		conflict = "the replicas still differ"
	}
	history := "every replica has v2"
	if err := t.everywhere(ctx, t.orders, v2); err != nil {
		mark = t.holds("orders has one history, whose last value is v2", false)
		history = "the replicas still differ"
	}
	t.say("%s healed in %s   orders: %s   carts: %s", mark, format.Duration(time.Since(began)), history, conflict)
	return ctx.Err()
}

// everywhere waits until is returns true. Its argument has the content of the keyspace on each
// replica. It returns an error after healTimeout.
func (t *tour) everywhere(ctx context.Context, k shard.Keyspace, is func(views []string) bool) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	for range sleep.Ticks(ctx, look) {
		views, err := t.views(ctx, k)
		if err == nil && is(views) {
			return nil
		}
	}
	return contract.Expired(ctx, "the replicas of "+k.Name+" to be equal")
}

func (t *tour) views(ctx context.Context, k shard.Keyspace) ([]string, error) {
	var views []string
	for _, name := range k.Members(0) {
		request := &kvpb.DumpRequest{KeyspaceId: k.ID, Limit: store.MaxPage}
		dump, err := clusterstate.Call(ctx, t.cluster, name, healTimeout, kvpb.AdminClient.Dump, request)
		if err != nil {
			return nil, err
		}
		var view strings.Builder
		for _, item := range dump.GetItems() {
			fmt.Fprintf(&view, "%s@%d=%q", item.GetKey(), item.GetRevision(), item.GetValues())
			for _, s := range item.GetSiblings() {
				fmt.Fprintf(&view, " %s:%q", s.GetDot(), s.GetValue())
			}
		}
		views = append(views, view.String())
	}
	return views, nil
}

func alike(views []string) bool {
	return !slices.ContainsFunc(views, func(v string) bool { return v != views[0] })
}
