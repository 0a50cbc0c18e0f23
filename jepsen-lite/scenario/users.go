package scenario

import (
	"context"
	"fmt"
	"time"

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

// addUsers adds a user for each team of clients, with rights only to the keys of that team, and returns
// their tokens.
func (r *run) addUsers(ctx context.Context) (tokens []string, err error) {
	admin, err := r.cluster.Admin(r.cluster.Nodes()[0])
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, serveLimit)
	defer cancel()
	load := r.Load
	load.Keyspaces = r.keyspaces
	for i, prefixes := range load.Prefixes() {
		token, err := r.addUser(ctx, admin, fmt.Sprintf("team%d", i+1), prefixes)
		if err != nil {
			return nil, fmt.Errorf("add the users: %w", protocol.FromStatus(err))
		}
		tokens = append(tokens, token)
	}
	_ = sleep.For(ctx, rightsDelay)
	return tokens, nil
}

// rightsDelay is the time within which a change of rights applies at all nodes.
const rightsDelay = time.Second

func (r *run) addUser(ctx context.Context, admin kvpb.AdminClient, name string, prefixes []string) (token string, err error) {
	r.progress("adding the user %s", name)
	if _, err := admin.SetUser(ctx, &kvpb.SetUserRequest{Name: name}); err != nil {
		return "", err
	}
	for _, k := range r.keyspaces {
		for _, prefix := range prefixes {
			keys := &kvpb.KeyRange{Keyspace: k.Name, Prefix: prefix, Rights: []string{"read", "write"}}
			if _, err := admin.Grant(ctx, &kvpb.GrantRequest{Role: name, Range: keys}); err != nil {
				return "", err
			}
		}
	}
	added, err := admin.AddToken(ctx, &kvpb.AddTokenRequest{User: name})
	return added.GetSecret(), err
}
