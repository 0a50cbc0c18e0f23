package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// scrubJSON is the output of keyspace scrub with -o json.
type scrubJSON struct {
	Keyspace string       `json:"keyspace"`
	Verdict  string       `json:"verdict"` // pass, or fail if any bucket differs
	Groups   []scrubGroup `json:"groups"`
}

type scrubGroup struct {
	ID       string        `json:"id"`
	Replicas []string      `json:"replicas"`
	Vector   string        `json:"vector"` // vector at which the replicas were compared
	Keys     uint64        `json:"keys"`   // of the replica with the most keys
	Differ   []scrubBucket `json:"differ"`
}

// scrubBucket is a bucket of keys in which the replicas differ.
type scrubBucket struct {
	Bucket   int            `json:"bucket"`
	Replicas []scrubReplica `json:"replicas"`
	Keys     []scrubKey     `json:"keys"` // that differ; empty beyond maxDrilled buckets, or after further writes
}

type scrubReplica struct {
	Node   string `json:"node"`
	Keys   uint64 `json:"keys"`
	Digest string `json:"digest"`
}

type scrubKey struct {
	Key string            `json:"key"`
	At  map[string]string `json:"at"` // by node: a digest, absent or unreadable
}

func (cs *Commands) scrubCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "scrub NAME", Short: "compare the replicas of an ap keyspace, row by row", Args: cli.RangeArgs(1, 1),
		Example: `  kvctl keyspace scrub carts
  kvctl keyspace scrub carts --timeout 10m -o json`,
		Long: `compare the replicas of an ap keyspace, row by row

Every member reads all its rows and computes a digest for each of 256 buckets of keys. Replicas
that have applied the same writes must have the same digests; otherwise one of them has wrong data.
Nothing is repaired: remove the damaged node from the cluster and add a new one, which copies the
data. Under constant writes the replicas may never have applied the same writes at the same time;
scrub then fails. The exit status is 7 if any bucket differs.`,
		RunE: cs.target.Run(func(ctx context.Context, c localcluster.Cluster, args []string) error {
			out, err := cs.scrub(ctx, c, args[0])
			if err != nil {
				return err
			}
			_ = cs.ui.Show(out, func() { cs.scrubTable(out) })
			if out.Verdict != "pass" {
				return cli.ErrFailed
			}
			return nil
		}),
	}
	cmd.Flags().Duration("timeout", time.Minute, "how long it may take, including the wait until all replicas have applied the same writes")
	return cmd
}

func (cs *Commands) scrub(ctx context.Context, c localcluster.Cluster, name string) (scrubJSON, error) {
	out := scrubJSON{Keyspace: name, Verdict: "pass"}
	t, err := target.Topology(ctx, c)
	if err != nil {
		return out, err
	}
	k, ok := t.Keyspace(name)
	switch {
	case !ok:
		return out, &store.Error{Code: store.NoSuchKeyspace, Keyspace: name, Msg: "there is no keyspace " + name, Try: "kvctl keyspace list"}
	case k.Mode != store.AP:
		return out, &store.Error{
			Code: store.Unsupported, Op: "scrub", Keyspace: name,
			Msg: "a cp keyspace is not scrubbed: its entries carry checksums in the log", Try: "an ap keyspace",
		}
	}
	for s := range k.Groups {
		g := scrubber{c: c, keyspace: k, shard: s}
		found, err := g.group(ctx)
		if err != nil {
			return out, err
		}
		cs.ui.Progress("group %s: %s on %s compared, %s", found.ID, format.Count(int(found.Keys), "key"), strings.Join(found.Replicas, ", "), differing(found))
		if len(found.Differ) > 0 {
			out.Verdict = "fail"
		}
		out.Groups = append(out.Groups, found)
	}
	return out, nil
}

func differing(g scrubGroup) string {
	switch n := len(g.Differ); n {
	case 0:
		return "equal"
	case 1:
		return "1 bucket differs"
	default:
		return fmt.Sprintf("%d buckets differ", n)
	}
}

func (cs *Commands) scrubTable(out scrubJSON) {
	rows := [][]string{{"GROUP", "NODES", "KEYS", "BUCKETS THAT DIFFER"}}
	for _, g := range out.Groups {
		var buckets []string
		for _, b := range g.Differ {
			buckets = append(buckets, fmt.Sprint(b.Bucket))
		}
		rows = append(rows, []string{g.ID, strings.Join(g.Replicas, ","), fmt.Sprint(g.Keys), format.Dash(strings.Join(buckets, ","))})
	}
	cs.ui.Table(rows)
	for _, g := range out.Groups {
		for _, b := range g.Differ {
			for _, key := range b.Keys {
				var at []string
				for _, node := range g.Replicas {
					at = append(at, node+" "+key.At[node])
				}
				fmt.Fprintf(cs.ui.Out, "%s %q: %s\n", cs.ui.Mark(false), key.Key, strings.Join(at, ", "))
			}
		}
	}
	fmt.Fprintf(cs.ui.Out, "verdict: %s\n", out.Verdict)
}

// scrubber compares the replicas of one group.
type scrubber struct {
	c        localcluster.Cluster
	keyspace shard.Keyspace
	shard    uint32
}

// scrubPause is the time between two attempts to find all replicas at the same vector.
const scrubPause = 300 * time.Millisecond

// maxDrilled is the number of buckets for which the differing keys are searched.
const maxDrilled = 16

func (s scrubber) id() store.GroupID { return store.GroupID{Keyspace: s.keyspace.ID, Shard: s.shard} }

func (s scrubber) group(ctx context.Context) (scrubGroup, error) {
	for {
		all, err := s.ask(ctx, &kvpb.DigestRequest{})
		if err != nil {
			return scrubGroup{}, err
		}
		if sameVector(all) {
			return s.compare(ctx, all), nil
		}
		if sleep.For(ctx, scrubPause) != nil {
			return scrubGroup{}, &store.Error{
				Code: store.Unavailable, Op: "scrub", Keyspace: s.keyspace.Name, Group: s.id(),
				Msg: "the replicas had never applied the same writes at the same time", Try: "again when less is written, or a longer --timeout",
			}
		}
	}
}

// sameVector reports whether all replicas made their digests at the same vector.
func sameVector(all []*kvpb.DigestResponse) bool {
	return !slices.ContainsFunc(all, func(d *kvpb.DigestResponse) bool { return !bytes.Equal(d.GetEntry(), all[0].GetEntry()) })
}

// ask sends the request to all members concurrently and returns their answers in the order of the
// members.
func (s scrubber) ask(ctx context.Context, r *kvpb.DigestRequest) ([]*kvpb.DigestResponse, error) {
	members := s.keyspace.Serving(s.shard)
	all, errs := make([]*kvpb.DigestResponse, len(members)), make([]error, len(members))
	clusterstate.Each(members, func(i int, name string) {
		admin, err := s.c.Admin(name)
		if err == nil {
			all[i], err = admin.Digest(ctx, &kvpb.DigestRequest{
				KeyspaceId: s.keyspace.ID, Shard: s.shard, After: r.GetAfter(), OfBucket: r.GetOfBucket(), Bucket: r.GetBucket(),
			})
			err = protocol.FromStatus(err)
		}
		if err != nil {
			e := storeerr.Copy(err)
			if e.Code == store.Unknown { // a digest changes nothing
				e.Code = store.Unavailable
			}
			e.Op, e.Node = "scrub", name
			errs[i] = e
		}
	})
	return all, errors.Join(errs...)
}

func (s scrubber) compare(ctx context.Context, all []*kvpb.DigestResponse) scrubGroup {
	members := s.keyspace.Serving(s.shard)
	g := scrubGroup{ID: s.id().String(), Replicas: members, Vector: all[0].GetVector(), Differ: []scrubBucket{}}
	for _, d := range all {
		keys := uint64(0)
		for _, n := range d.GetRows() {
			keys += n
		}
		g.Keys = max(g.Keys, keys)
	}
	for i := range all[0].GetSums() {
		if b, differs := bucket(members, all, i); differs {
			if len(g.Differ) < maxDrilled {
				b.Keys = s.keys(ctx, all[0].GetEntry(), i)
			}
			g.Differ = append(g.Differ, b)
		}
	}
	return g
}

// bucket collects the digests of one bucket from all replicas and reports whether they differ.
func bucket(members []string, all []*kvpb.DigestResponse, i int) (b scrubBucket, differs bool) {
	b = scrubBucket{Bucket: i, Keys: []scrubKey{}}
	for m, d := range all {
		if i >= len(d.GetSums()) || i >= len(d.GetRows()) {
			continue // this node has fewer buckets
		}
		differs = differs || d.GetSums()[i] != all[0].GetSums()[i] || d.GetRows()[i] != all[0].GetRows()[i]
		b.Replicas = append(b.Replicas, scrubReplica{members[m], d.GetRows()[i], fmt.Sprintf("%016x", d.GetSums()[i])})
	}
	return b, differs
}

// keys returns the keys of a bucket that differ between the replicas. It returns none if the
// replicas have applied further writes since the first comparison.
func (s scrubber) keys(ctx context.Context, entry []byte, i int) []scrubKey {
	all, err := s.ask(ctx, &kvpb.DigestRequest{After: entry, OfBucket: true, Bucket: uint32(i)})
	if err != nil || !sameVector(all) || !bytes.Equal(all[0].GetEntry(), entry) {
		return []scrubKey{}
	}
	return differingKeys(s.keyspace.Serving(s.shard), all)
}

// differingKeys returns the keys that differ between the members, or that all members fail to read,
// in key order.
func differingKeys(members []string, all []*kvpb.DigestResponse) []scrubKey {
	at := make(map[string]map[string]string)
	for m, d := range all {
		for _, key := range d.GetKeys() {
			if at[string(key.GetKey())] == nil {
				at[string(key.GetKey())] = make(map[string]string)
			}
			what := fmt.Sprintf("%016x", key.GetSum())
			if key.GetUnreadable() {
				what = "unreadable"
			}
			at[string(key.GetKey())][members[m]] = what
		}
	}
	found := []scrubKey{}
	for key, nodes := range at {
		for _, name := range members {
			nodes[name] = cmp.Or(nodes[name], "absent")
		}
		if slices.ContainsFunc(members, func(name string) bool { return nodes[name] != nodes[members[0]] || nodes[name] == "unreadable" }) {
			found = append(found, scrubKey{key, nodes})
		}
	}
	slices.SortFunc(found, func(a, b scrubKey) int { return strings.Compare(a.Key, b.Key) })
	return found
}
