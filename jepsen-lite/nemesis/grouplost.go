package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/internal/setback"
	"github.com/dialkv/dialkv/store"
)

// returnTime is how long a node that has missed a recovery or a restore is cut off after its return.
const returnTime = 4 * time.Second

// groupLoss is the state of the fault GroupLost.
type groupLoss struct {
	n          *nemesis
	fromBackup bool // the groups are recovered from a backup, and not empty
	replace    bool // the members are removed as dead, if the cluster allows that

	members []string // of the group that was drawn
	file    []byte   // of the backup
	saved   *setback.Backup
	effect  string
}

// groupLost kills all members of one group, and recovers every group of the run that is lost with them. Then the
// members are replaced, or they start again and are cut off from the other nodes for a while.
func (n *nemesis) groupLost(ctx context.Context) fault {
	g := &groupLoss{n: n, fromBackup: n.dice.rng.IntN(2) == 0, replace: n.dice.rng.IntN(4) == 0}
	undrawn := n.withKeyspaces(ctx, func(_ *client.Client, keyspaces []shard.Keyspace) error { return g.draw(keyspaces) })
	detail := strings.Join(g.members, ",") + ", recovered empty"
	if g.fromBackup {
		detail = strings.Join(g.members, ",") + ", recovered from a backup"
	}
	return fault{
		detail: detail,
		begin: func(ctx context.Context) error {
			if undrawn != nil {
				return undrawn
			}
			return n.withKeyspaces(ctx, func(c *client.Client, keyspaces []shard.Keyspace) error { return g.begin(ctx, c, keyspaces) })
		},
		effect:    func(context.Context) string { return g.effect },
		healAfter: afterRestore,
		heal:      g.heal,
	}
}

// draw chooses a group without whose members the catalog has a majority.
func (g *groupLoss) draw(keyspaces []shard.Keyspace) error {
	var groups [][]string
	for _, k := range keyspaces {
		groups = append(groups, k.Placement...)
	}
	groups = slices.DeleteFunc(groups, func(members []string) bool { return 2*len(members) >= len(g.n.view.nodes) })
	if len(groups) == 0 {
		return errors.New("every group has a replica on half of the nodes or more")
	}
	g.members = slices.Sorted(slices.Values(groups[g.n.dice.rng.IntN(len(groups))]))
	return nil
}

func (g *groupLoss) begin(ctx context.Context, c *client.Client, keyspaces []shard.Keyspace) error {
	if g.fromBackup {
		if err := g.save(ctx, c); err != nil {
			return fmt.Errorf("save a backup: %w", err)
		}
	}
	if err := g.n.awaitWrites(ctx, keyspaces); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // a group that is left unrecovered could not be healed
	if err := g.n.kill(g.members).begin(ctx); err != nil {
		return err
	}
	recovered, err := g.recoverAll(ctx, c)
	if err != nil || len(recovered) == 0 {
		return err
	}
	end, then := g.startCutOff, "came back cut off"
	if g.replace && g.removable(ctx) {
		end, then = g.replaceMembers, "made way for new nodes"
	}
	if err := end(ctx); err != nil {
		return err
	}
	g.effect = fmt.Sprintf("lost groups of %s were recovered, and %s %s", strings.Join(recovered, ", "), strings.Join(g.members, ", "), then)
	return nil
}

func (g *groupLoss) save(ctx context.Context, c *client.Client) (err error) {
	var file bytes.Buffer
	since := g.n.rec.Seq()
	err = retry(ctx, func(ctx context.Context) error {
		file.Reset()
		_, err := c.SaveBackup(ctx, &file, client.BackupConfig{Keyspaces: g.n.view.keyspaces})
		return err
	})
	if err == nil {
		g.file = file.Bytes()
		g.saved, err = setback.ReadBackup(g.file, since, g.n.rec.Seq())
	}
	return err
}

// survey returns the keyspaces of the cluster as kvctl doctor sees them.
func (g *groupLoss) survey(ctx context.Context) []clusterstate.Keyspace {
	state := clusterstate.Ask(ctx, g.n.cluster, g.n.view.nodes, statusTimeout)
	state.AddPlacement(ctx, g.n.cluster, statusTimeout)
	return state.Keyspaces
}

// recoverAll does what kvctl keyspace recover does, for each keyspace of the run that has lost groups. It returns
// their names.
func (g *groupLoss) recoverAll(ctx context.Context, c *client.Client) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*healLimit)
	defer cancel()
	for _, k := range g.survey(ctx) {
		cfg := client.RecoverConfig{Keyspace: k.Name, Groups: k.LostGroups()}
		if len(cfg.Groups) == 0 || !slices.Contains(g.n.view.keyspaces, k.Name) {
			continue
		}
		if g.fromBackup {
			cfg.Backup = bytes.NewReader(g.file)
		}
		loss := g.n.setbacks().Begin(ctx, k.Name, cfg.Groups, g.saved)
		if _, err := c.RecoverGroups(ctx, cfg); err != nil {
			return nil, err
		}
		loss.End(ctx)
		names = append(names, k.Name)
	}
	return names, nil
}

// removable reports whether the members can be removed as dead: no group is lost, and every cp group has a majority
// without them.
func (g *groupLoss) removable(ctx context.Context) bool {
	for _, k := range g.survey(ctx) {
		for _, group := range k.Groups {
			living := slices.DeleteFunc(slices.Clone(group.Placed), func(node string) bool { return slices.Contains(g.members, node) })
			if group.Lost || k.Mode == store.CP.String() && len(living) < len(group.Placed) && 2*len(living) <= len(group.Placed) {
				return false
			}
		}
	}
	return members(g.n.cluster)
}

func (g *groupLoss) replaceMembers(ctx context.Context) error {
	return forEachNode(g.members, func(node string) error {
		_, err := g.n.replace(ctx, new(string), node, true)
		return err
	})
}

// startCutOff starts the members, which reach only each other and the clients, and lets them run for returnTime.
func (g *groupLoss) startCutOff(ctx context.Context) error {
	if err := g.n.cluster.SetFaults(ctx, g.n.view.isolateSide(g.members)); err != nil {
		return err
	}
	alone, cancel := context.WithTimeout(ctx, returnTime)
	defer cancel()
	// They cannot become ready, so Restart returns at the deadline.
	_ = clusterstate.TryEach(g.members, func(node string) error { return g.n.cluster.Restart(alone, node) })
	return forEachNode(g.members, func(node string) error {
		if g.n.view.status(ctx, node) == nil {
			return errors.New("it has not started")
		}
		return nil
	})
}

func (g *groupLoss) heal(ctx context.Context) error {
	g.n.view.refresh()
	nodes := g.n.view.nodes
	return errors.Join(g.n.cluster.SetFaults(ctx, nil), g.n.power(nodes).heal(ctx), g.n.view.verifyLinks(ctx))
}
