package scenario

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// check returns an error if the options do not fit the workload or the cluster.
func (o Options) check(cluster Cluster) error {
	if o.Users && !supportsUsers(cluster) {
		return &store.Error{Code: store.Unsupported, Msg: "this kind of cluster has no users", Try: "a cluster with certificates"}
	}
	return o.Load.Check()
}

// supportsUsers reports whether the cluster can have users. One in memory needs certificates for that.
func supportsUsers(cluster Cluster) bool {
	if c, ok := cluster.(interface{ HasCerts() bool }); ok && !c.HasCerts() {
		return false
	}
	_, ok := cluster.(workload.Users)
	return ok
}

// addUsers adds a user for each team of clients, with rights only to the keys of that team, and gives the
// workloads their tokens.
func (r *run) addUsers(ctx context.Context) error {
	admin, err := r.cluster.Admin(r.cluster.Nodes()[0])
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, serveLimit) // there may be hundreds of grants, and each has its own limit
	defer cancel()
	for load := range r.configs {
		for team := range r.prefixes(load) {
			name := r.userName(load, team)
			r.progress("adding the user %s", name)
			token, err := addUser(limited, admin, name)
			if err != nil {
				return fmt.Errorf("add the user %s: %w", name, protocol.FromStatus(err))
			}
			r.configs[load].Tokens = append(r.configs[load].Tokens, token)
		}
	}
	for _, k := range r.keyspaces {
		if err := r.grantRights(ctx, k.Name); err != nil {
			return err
		}
	}
	_ = sleep.For(ctx, rightsDelay)
	return nil
}

// rightsDelay is the time within which a change of rights applies at all nodes.
const rightsDelay = time.Second

func addUser(ctx context.Context, admin kvpb.AdminClient, name string) (token string, err error) {
	if _, err := admin.SetUser(ctx, &kvpb.SetUserRequest{Name: name}); err != nil {
		return "", err
	}
	added, err := admin.AddToken(ctx, &kvpb.AddTokenRequest{User: name})
	return added.GetSecret(), err
}

func (r *run) userName(load, team int) string {
	return fmt.Sprint("team", r.configs[load].ProcessOffset+team+1)
}

// prefixes returns the prefixes of the keys of each team of a workload.
func (r *run) prefixes(load int) [][]string {
	cfg := r.configs[load]
	cfg.Keyspaces = r.keyspacesOf(load, r.keyspaces)
	return cfg.Prefixes()
}

// grantRights gives each team the rights to its keys in a keyspace, through the first node that can.
func (r *run) grantRights(ctx context.Context, keyspace string) (err error) {
	for _, node := range r.cluster.Nodes() {
		if err = r.grantAt(ctx, node, keyspace); err == nil {
			return nil
		}
	}
	return fmt.Errorf("grant the permissions on %s: %w", keyspace, err)
}

func (r *run) grantAt(ctx context.Context, node, keyspace string) error {
	for team, prefixes := range r.prefixes(r.loadOf(keyspace)) {
		for _, prefix := range prefixes {
			keys := &kvpb.KeyRange{Keyspace: keyspace, Prefix: prefix, Rights: []string{"read", "write"}}
			request := &kvpb.GrantRequest{Role: r.userName(r.loadOf(keyspace), team), Range: keys}
			if _, err := clusterstate.Call(ctx, r.cluster, node, grantTimeout, kvpb.AdminClient.Grant, request); err != nil {
				return err
			}
		}
	}
	return nil
}

const grantTimeout = 5 * time.Second
