package node_test

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// secured is a cluster whose nodes have certificates and no gossip.key.
type secured struct {
	t     *testing.T
	ca    string
	alice string            // directory of a client
	certs map[string]string // directories of the nodes
	disks map[string]vfs.FS
	nodes map[string]*node.Node
	stops map[string]func() error

	buffers int64 // of the nodes that start from now on; 0: the default
}

func startSecured(t *testing.T, names ...string) *secured {
	t.Helper()
	r := &secured{t: t, ca: t.TempDir(), certs: make(map[string]string), disks: make(map[string]vfs.FS), nodes: make(map[string]*node.Node), stops: make(map[string]func() error)}
	if err := certs.CreateCA(r.ca); err != nil {
		t.Fatal(err)
	}
	r.alice = r.issue("alice", false)
	for _, name := range names {
		r.start(name)
	}
	return r
}

// issue returns a new directory with a certificate and without gossip keys.
func (r *secured) issue(name string, forNode bool) string {
	r.t.Helper()
	dir := filepath.Join(r.t.TempDir(), name)
	if err := certs.Create(r.ca, dir, certs.Issue{Name: name, Node: forNode, Life: certs.DefaultLife}); err != nil {
		r.t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, certs.GossipFile)); forNode && err != nil {
		r.t.Fatal(err)
	}
	return dir
}

// start starts a node, the first time on an empty disk, and returns when it is ready.
func (r *secured) start(name string) {
	r.t.Helper()
	r.launch(name)
	select {
	case <-r.nodes[name].Ready():
	case <-time.After(60 * time.Second):
		r.t.Fatalf("%s is not ready", name)
	}
}

// launch is start without waiting.
func (r *secured) launch(name string) {
	r.t.Helper()
	if r.certs[name] == "" {
		r.certs[name] = r.issue(name, true)
	}
	if r.disks[name] == nil {
		r.disks[name] = vfs.NewMem()
	}
	cfg := node.Config{Node: name, Data: "/" + name, Timing: node.Classroom, Storage: node.Storage{FS: r.disks[name]}}
	cfg.Network = node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0", Admin: "127.0.0.1:0", Redis: "127.0.0.1:0", API: "127.0.0.1:0", Certs: r.certs[name], Buffers: r.buffers}
	cfg.Profiles = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	if n1 := r.nodes["n1"]; n1 != nil {
		cfg.Join = []string{n1.Addr()}
	}
	r.nodes[name], r.stops[name] = run(r.t, cfg)
	r.t.Cleanup(func() { r.stop(name) })
}

func (r *secured) stop(name string) {
	if stop := r.stops[name]; stop != nil {
		delete(r.stops, name)
		if err := stop(); err != nil {
			r.t.Errorf("%s ends with %v", name, err)
		}
	}
}

// call calls the admin API of a node with the certificate in a directory.
func (r *secured) call(name, dir string, do func(context.Context, kvpb.AdminClient) error) error {
	r.t.Helper()
	files, err := certs.Open(dir)
	if err != nil {
		r.t.Fatal(err)
	}
	cc, err := protocol.Dial(r.nodes[name].Addr(), func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return certs.Secure(ctx, raw, files.Config(), "")
	})
	if err != nil {
		r.t.Fatal(err)
	}
	defer cc.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
	defer cancel()
	return protocol.FromStatus(do(ctx, kvpb.NewAdminClient(cc)))
}

// rotate makes steps of a rotation until done returns true, and returns the names of the steps.
func (r *secured) rotate(resume bool, done func(*kvpb.RotateGossipKeyResponse) bool) (steps []string) {
	r.t.Helper()
	await(r.t, "the rotation does not go on", func() bool {
		var resp *kvpb.RotateGossipKeyResponse
		err := r.call("n1", r.alice, func(ctx context.Context, admin kvpb.AdminClient) (err error) {
			resp, err = admin.RotateGossipKey(ctx, &kvpb.RotateGossipKeyRequest{Resume: resume})
			return err
		})
		if err != nil {
			r.t.Log(err)
			return false
		}
		resume = true
		if len(resp.GetWaiting()) == 0 {
			steps = append(steps, resp.GetStep())
		}
		return done(resp)
	})
	return steps
}

func isComplete(resp *kvpb.RotateGossipKeyResponse) bool { return resp.GetStep() == "" }

// keys returns the gossip keys of n1, which it gives only to nodes. There are none before it has any.
func (r *secured) keys() (keys [][]byte) {
	r.t.Helper()
	err := r.call("n1", r.certs["n1"], func(ctx context.Context, admin kvpb.AdminClient) error {
		resp, err := admin.GossipKeys(ctx, new(kvpb.GossipKeysRequest))
		keys = resp.GetGossip().GetKeys()
		return err
	})
	if err != nil && !errors.Is(err, store.Unavailable) {
		r.t.Fatal(err)
	}
	return keys
}

// find returns when the named nodes find each other by gossip, and nobody else.
func (r *secured) find(names ...string) {
	r.t.Helper()
	for _, name := range names {
		await(r.t, name+" does not find the others", func() bool {
			return scrape(r.t, r.nodes[name]).sum("kv_node_members") == float64(len(names))
		})
	}
}

// await returns once is returns true.
func await(t *testing.T, failure string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for late := time.After(60 * time.Second); !is(); {
		select {
		case <-tick.C:
		case <-late:
			t.Fatal(failure)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// seeds returns the addresses of the nodes.
func (r *secured) seeds() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(r.nodes)) {
		list = append(list, r.nodes[name].Addr())
	}
	return list
}

// client returns a client, which is closed when the test ends.
func (r *secured) client(cfg client.Config) *client.Client {
	cfg.Seeds = r.seeds()
	opened, err := client.Open(r.t.Context(), cfg)
	must(r.t, err)
	r.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

// dial returns a connection to a node, for a user with a certificate.
func (r *secured) dial(user, name string) *grpc.ClientConn {
	r.t.Helper()
	files, err := certs.Open(r.issue(user, false))
	must(r.t, err)
	cc, err := protocol.Dial(r.nodes[name].Addr(), func(ctx context.Context, addr string) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return nil, err
		}
		return certs.Secure(ctx, raw, files.Config(), name)
	})
	must(r.t, err)
	r.t.Cleanup(func() { _ = cc.Close() })
	return cc
}

// admin returns the admin API of the first node for a user with a certificate.
func (r *secured) admin(user string) kvpb.AdminClient {
	return kvpb.NewAdminClient(r.dial(user, "n1"))
}

func (r *secured) grant(root kvpb.AdminClient, role, keyspace, prefix string, rights ...string) {
	r.t.Helper()
	_, err := root.Grant(r.t.Context(), &kvpb.GrantRequest{Role: role, Range: &kvpb.KeyRange{Keyspace: keyspace, Prefix: prefix, Rights: rights}})
	must(r.t, err)
}
