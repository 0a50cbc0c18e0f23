package workloads

import (
	"net"
	"testing"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/server/node"
)

// The hooks point to the functions with which an in-memory cluster opens a node, and with which a node opens the
// listeners of its frontends. They are nil unless compat has built this package.
var (
	openNodeHook *func(node.Config) (*node.Node, error)
	listenHook   *func(network, address string) (net.Listener, error)
)

// frontendAddress returns the address at which a node serves HTTP or Redis.
func frontendAddress(node string, a api) string {
	if a == httpAPI {
		return node + "-http"
	}
	return node + "-redis"
}

// hookMemTable gives the nodes of all releases the memtable of a real node. That of earlier clienttest packages is so
// small that it stalls writes.
func hookMemTable(t *testing.T) {
	if openNodeHook == nil {
		return
	}
	t.Cleanup(func() { *openNodeHook = node.Open })
	*openNodeHook = func(cfg node.Config) (*node.Node, error) {
		cfg.Storage.MemTable = 32 << 20
		return node.Open(cfg)
	}
}

// hookNodes gives the nodes that start during the test the memory of the workload. It returns the in-memory
// network on which they serve HTTP and Redis, because a socket would stop virtual time.
func hookNodes(t *testing.T, w workload) *link.Network {
	if openNodeHook == nil {
		t.Fatalf("this seed needs hooks; run go -C tools run ./compat behavior -v -first %d -count 1", w.seed)
	}
	t.Cleanup(func() { *openNodeHook, *listenHook = node.Open, net.Listen })
	*openNodeHook = func(cfg node.Config) (*node.Node, error) {
		cfg.Memory = int64(w.cluster.memory)
		cfg.Storage = node.Storage{FS: cfg.Storage.FS} // The sizes of the caches then follow from the memory.
		cfg.Network.API = frontendAddress(cfg.Node, httpAPI)
		cfg.Network.Redis = frontendAddress(cfg.Node, redisAPI)
		cfg.Network.RedisKeyspace = keyspace
		return node.Open(cfg)
	}
	latency := w.cluster.latency
	network := link.NewNetwork(link.NetworkConfig{Seed: w.jitterSeed(), Latency: latency, Jitter: latency * 2 / 5})
	*listenHook = func(_, address string) (net.Listener, error) {
		endpoint, err := network.Endpoint(address)
		if err != nil {
			return nil, err
		}
		closeAtEnd(t, endpoint)
		return endpoint.Listener(link.RPC), nil
	}
	return network
}
