package lab

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/store"
)

// faultLimit is how long injecting or healing a fault may take.
const faultLimit = 30 * time.Second

// setRules replaces the link rules of the cluster and remembers them in the world. It returns
// detail as the answer.
func (c *call) setRules(ctx context.Context, name, detail string, rules []link.Rule) (any, error) {
	if err := c.injectFault(name, detail, func() error { return c.world.cluster.SetFaults(ctx, rules) }); err != nil {
		return nil, err
	}
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	c.world.rules = rules
	return detail, nil
}

// injectFault injects a fault with do. The history records the start of the fault before do runs.
// If do fails, the history also records its end.
func (c *call) injectFault(name, detail string, do func() error) error {
	c.world.rec.Fault(name, history.Begin, detail)
	c.world.mu.Lock()
	c.world.faults = append(c.world.faults, openFault{name, detail})
	c.world.mu.Unlock()
	err := do()
	if err != nil {
		c.endFault(name, detail)
	}
	return err
}

// endFault records the end of a fault, if it is open.
func (c *call) endFault(name, detail string) {
	c.endFaults(func(f openFault) bool { return f == openFault{name, detail} })
}

// endFaults records the end of every open fault for which is returns true.
func (c *call) endFaults(is func(openFault) bool) {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	for _, f := range c.world.faults {
		if is(f) {
			c.world.rec.Fault(f.name, history.End, f.detail)
		}
	}
	c.world.faults = slices.DeleteFunc(c.world.faults, is)
}

func (c *call) currentRules() []link.Rule {
	c.world.mu.Lock()
	defer c.world.mu.Unlock()
	return slices.Clone(c.world.rules)
}

func partition(ctx context.Context, c *call) (any, error) {
	groups := strings.Join(listed(c.given["groups"]), ",")
	rules, err := link.WithPartition(c.currentRules(), groups, c.world.cluster.Nodes())
	if err != nil {
		return nil, err
	}
	return c.setRules(ctx, nemesis.Partition, groups, rules)
}

func isolate(ctx context.Context, c *call) (any, error) {
	nodes, err := c.targets(ctx)
	if err != nil {
		return nil, err
	}
	rules := c.currentRules()
	for _, node := range nodes {
		rules = link.With(rules, link.Isolate(node, c.world.cluster.Nodes())...)
	}
	return c.setRules(ctx, nemesis.Partition, strings.Join(nodes, ",")+" alone", rules)
}

func (c *call) targets(ctx context.Context) ([]string, error) {
	return c.world.nodes(ctx, listed(c.given["node"]))
}

func cut(ctx context.Context, c *call) (any, error) {
	return c.onLinks(ctx, nemesis.OneWay, "", link.Rule{Action: link.Hole})
}

func delay(ctx context.Context, c *call) (any, error) {
	by, jitter := c.time("by", 0), c.time("jitter", 0)
	return c.onLinks(ctx, nemesis.Delay, " "+by.String(), link.Rule{Delay: by, Jitter: jitter})
}

func drop(ctx context.Context, c *call) (any, error) {
	percent := c.number("percent", 0)
	return c.onLinks(ctx, "drop", fmt.Sprintf(" %g%%", percent), link.Rule{Loss: percent / 100})
}

func narrow(ctx context.Context, c *call) (any, error) {
	rate := int64(c.number("rate", 0))
	return c.onLinks(ctx, nemesis.Bandwidth, fmt.Sprintf(" %d bytes a second", rate), link.Rule{Bandwidth: rate})
}

// onLinks adds a rule to each link of the argument links. Other rules stay in force.
func (c *call) onLinks(ctx context.Context, name, what string, rule link.Rule) (any, error) {
	spec := strings.Join(listed(c.given["links"]), ",")
	rules, err := link.WithLinks(c.currentRules(), spec, c.world.cluster.Nodes(), rule)
	if err != nil {
		return nil, err
	}
	return c.setRules(ctx, name, spec+what, rules)
}

// heal removes all link rules, or those of the given links. In the history, a partition ends when its
// links change, and other link faults when no rule is left. heal then waits until every node has received the earlier writes, so that a read
// after it shows the result of the partition and not the speed of the machine.
func heal(ctx context.Context, c *call) (any, error) {
	var rules []link.Rule
	if spec := strings.Join(listed(c.given["links"]), ","); spec != "" {
		var err error
		if rules, err = link.WithoutLinks(c.currentRules(), spec, c.world.cluster.Nodes()); err != nil {
			return nil, err
		}
	}
	if err := c.world.cluster.SetFaults(ctx, rules); err != nil {
		return nil, err
	}
	before := blockedLinks(c.currentRules())
	c.world.mu.Lock()
	c.world.rules = rules
	c.world.mu.Unlock()
	if len(rules) > 0 {
		if left := blockedLinks(rules); left != before {
			c.recordRemainingCuts(left)
		}
		return "links healed; other faults remain", nil
	}
	c.endFaults(func(f openFault) bool {
		return slices.Contains([]string{nemesis.Partition, nemesis.OneWay, nemesis.Matrix, nemesis.Delay, nemesis.Bandwidth, "drop"}, f.name)
	})
	if why := c.world.awaitReplication(ctx); why != "" {
		return "network healed; " + why, nil
	}
	return "network healed", nil
}

// blockedLinks returns the links that the rules block, as the detail of the fault matrix.
func blockedLinks(rules []link.Rule) string {
	var links []string
	for _, r := range rules {
		if r.Action == link.Hole {
			links = append(links, r.From+"->"+r.To)
		}
	}
	return strings.Join(links, "; ")
}

// recordRemainingCuts ends the open partitions in the history, and begins one of the links that are still blocked.
func (c *call) recordRemainingCuts(links string) {
	c.endFaults(func(f openFault) bool {
		return f.name == nemesis.Partition || f.name == nemesis.OneWay || f.name == nemesis.Matrix
	})
	if links != "" {
		_ = c.injectFault(nemesis.Matrix, links, func() error { return nil }) // the rules are in force already
	}
}

// eachNode calls do for every node that the argument node names, and stops at the first error.
func (c *call) eachNode(ctx context.Context, do func(ctx context.Context, node string) error) (any, error) {
	nodes, err := c.targets(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, faultLimit)
	defer cancel()
	for _, node := range nodes {
		if err := do(ctx, node); err != nil {
			return nil, fmt.Errorf("%s: %w", node, err)
		}
	}
	return strings.Join(nodes, ","), nil
}

func kill(ctx context.Context, c *call) (any, error) {
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		return c.injectFault(nemesis.Kill, node, func() error { return c.world.cluster.Kill(ctx, node) })
	})
}

// restart starts the nodes again. If the cluster supports it, nodes that are running are first
// stopped gracefully.
func restart(ctx context.Context, c *call) (any, error) {
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		stopper, ok := c.world.cluster.(interface {
			Stop(ctx context.Context, name string) error
		})
		if _, err := c.world.status(ctx, node); ok && err == nil {
			if err := stopper.Stop(ctx, node); err != nil {
				return err
			}
		}
		return c.startNode(ctx, node)
	})
}

// startNode starts a node, and records the end of its kill.
func (c *call) startNode(ctx context.Context, node string) error {
	if err := c.world.cluster.Restart(ctx, node); err != nil {
		return err
	}
	c.endFault(nemesis.Kill, node)
	return nil
}

// start starts those of the nodes that are not running, all at the same time: after the loss of a
// majority, no node becomes ready alone.
func start(ctx context.Context, c *call) (any, error) {
	nodes, err := c.targets(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, faultLimit)
	defer cancel()
	nodes = slices.DeleteFunc(nodes, func(node string) bool {
		_, err := c.world.status(ctx, node)
		return err == nil
	})
	err = clusterstate.TryEach(nodes, func(node string) error { return c.startNode(ctx, node) })
	return strings.Join(nodes, ","), err
}

func pause(ctx context.Context, c *call) (any, error) {
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		return c.injectFault(nemesis.Pause, node, func() error { return c.world.cluster.Pause(ctx, node) })
	})
}

func resume(ctx context.Context, c *call) (any, error) {
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		if err := c.world.cluster.Resume(ctx, node); err != nil {
			return err
		}
		c.endFault(nemesis.Pause, node)
		return nil
	})
}

func skew(ctx context.Context, c *call) (any, error) {
	clocks, ok := c.world.cluster.(nemesis.Clocks)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Op: "skew", Msg: "clocks of this cluster cannot be set wrong"}
	}
	return c.adjustNodes(ctx, nemesis.Skew, c.time("ahead", 0), clocks.Skew)
}

// adjustNodes sets an adjustable fault, such as a clock offset, on every node that the argument node
// names. by 0 heals it.
func (c *call) adjustNodes(ctx context.Context, name string, by time.Duration, set func(ctx context.Context, node string, by time.Duration) error) (any, error) {
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		if by != 0 {
			return c.injectFault(name, node, func() error { return set(ctx, node, by) })
		}
		if err := set(ctx, node, 0); err != nil {
			return err
		}
		c.endFault(name, node)
		return nil
	})
}

// transfer moves the leadership of all groups of a keyspace to a node. It retries until the node
// leads them, because a group may have no leader yet, and a leader refuses a node whose log is
// behind.
func transfer(ctx context.Context, c *call) (any, error) {
	to, err := c.world.nodes(ctx, []string{c.text("to")})
	if err != nil {
		return nil, err
	}
	k, err := c.keyspace(c.text("keyspace"))
	if err != nil {
		return nil, err
	}
	why := c.world.await(ctx, faultLimit, func(ctx context.Context) string {
		for i := range k.Groups {
			if why := c.world.handOver(ctx, k.Name, i, to[0]); why != "" {
				return why
			}
		}
		return ""
	})
	if why != "" {
		return nil, &store.Error{Code: store.Unavailable, Op: "transfer-leader", Keyspace: k.Name, Msg: why}
	}
	c.connect(ctx, false) // to the new leader
	return to[0], nil
}

// handOver asks the leader of a group to hand over to a node. It returns "" if that node already
// leads, or the reason why it does not lead yet.
func (w *world) handOver(ctx context.Context, keyspace string, group uint32, to string) string {
	k, _ := clusterstate.Ask(ctx, w.cluster, w.cluster.Nodes(), statusTimeout).Keyspace(keyspace)
	leader := k.Group(group).Leader
	switch leader {
	case to:
		return ""
	case "":
		return fmt.Sprintf("group %d of %s has no leader", group, keyspace)
	}
	request := &kvpb.TransferLeaderRequest{Keyspace: keyspace, Shard: group, To: to}
	_, err := clusterstate.Call(ctx, w.cluster, leader, 2*statusTimeout, kvpb.AdminClient.TransferLeader, request)
	if err != nil {
		return err.Error()
	}
	return to + " does not lead yet"
}

func slowDisk(ctx context.Context, c *call) (any, error) {
	disks, ok := c.world.cluster.(nemesis.Disks)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Op: "slow-disk", Msg: "disks of this cluster cannot be made slow"}
	}
	return c.adjustNodes(ctx, nemesis.DiskSlow, c.time("by", 0), disks.SlowDisk)
}

// diskWords are the allowed values of the argument how.
var diskWords = []string{string(engine.Full), string(engine.Broken), "well"}

func failDisk(ctx context.Context, c *call) (any, error) {
	disks, ok := c.world.cluster.(nemesis.Disks)
	if !ok {
		return nil, &store.Error{Code: store.Unsupported, Op: "fail-disk", Msg: "disks of this cluster cannot be made to fail"}
	}
	how := engine.Failure(c.text("how"))
	if how != "well" {
		return c.eachNode(ctx, func(ctx context.Context, node string) error {
			return c.injectFault(diskFaults[how], node, func() error { return disks.FailDisk(ctx, node, how) })
		})
	}
	return c.eachNode(ctx, func(ctx context.Context, node string) error {
		err := disks.FailDisk(ctx, node, "")
		if _, ended := c.world.status(ctx, node); err != nil && ended == nil {
			return err
		}
		// A process that has ended can no longer be reached, and its fault ended with it.
		c.endFaults(func(f openFault) bool {
			return (f.name == nemesis.DiskFull || f.name == nemesis.DiskError) && f.detail == node
		})
		return nil
	})
}

// diskFaults maps disk failures to the names of their faults in the history.
var diskFaults = map[engine.Failure]string{engine.Full: nemesis.DiskFull, engine.Broken: nemesis.DiskError}
