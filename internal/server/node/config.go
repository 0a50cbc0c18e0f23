package node

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Config configures a node.
type Config struct {
	// Node is the node's name. It is unique in the cluster and never used again for another data
	// directory.
	Node string
	Zone string
	// Data is the node's data directory.
	Data string
	// Join lists addresses (--listen) of nodes of the cluster to join. Without it a
	// node with an empty directory starts a new cluster.
	Join []string
	// NewCluster states that the node may start a new cluster if its directory is empty. Without it
	// and without Join the node does the same, and logs a warning. It has no effect on a directory
	// that belongs to a cluster.
	NewCluster bool
	// Trial states that the directory is a copy that is being tried out. The node connects only with other such
	// nodes, and finds them through Join.
	Trial bool
	// OldFormat makes a cluster that this node starts begin at clusterversion.Oldest instead of Newest. It is for
	// tests of the upgrade.
	OldFormat bool
	// Expect is how many nodes the cluster must have had before this one counts as ready. Nodes
	// that were removed since count.
	Expect int
	// AllowFaults lets the admin API inject network, disk and clock faults.
	AllowFaults bool
	// RaftLog is where cp groups keep their logs: "engine" (the node's storage, in which all groups
	// share syncs) or "boltdb" (a file for each group). The default is engine for keyspaces and, on
	// a real disk, boltdb for the catalog.
	RaftLog string
	// Memory is how many bytes the node should take, at least MinMemory. It determines the sizes in
	// Network, Storage and Limits that are 0. If Memory is 0, each of them has its own default. The node
	// changes no setting of the process: see HeapLimit.
	Memory int64

	Network Network
	Storage Storage
	Timing  Timing
	// Limits limit the reads and writes of clients. The default is 8192 at a time and no limit per
	// second.
	Limits rpc.Limits
	// Clock is the wall clock, from which the node takes all dates; time.Now if nil. Faults add their skew to it.
	// Durations, logs, traces and the validity of certificates use the machine's clock. Otherwise a node with a
	// skew would refuse the call that ends it.
	Clock  func() time.Time
	Logger *slog.Logger // nil drops everything
	// AuditLogger gets the audit lines, which the level of Logger might hide; Logger if nil.
	AuditLogger *slog.Logger
	// DroppedLines returns how many lines the output of Logger has dropped. It may be nil.
	DroppedLines func() uint64
	// Spans receives the spans of requests that their callers trace. The caller must close it. A
	// node begins no traces itself. If it is nil, spans are only returned to callers who ask for
	// them.
	Spans sdktrace.SpanProcessor
	// Tap observes the node together with the others of its process. It may be nil.
	Tap *tap.Tap
	// Profiles serves /debug/pprof/ at Network.Admin, for callers who may administer the cluster. It may be nil.
	Profiles http.Handler
	// PageJudge checks what is done through the page; nil shows no verdict there.
	PageJudge webui.Judge
}

const (
	defaultBuffers    = 512 << 20
	defaultMemoryLogs = 256 << 20
	defaultWindows    = 64 << 20
	defaultCalls      = 1 << 15
	// stallTime is how long a connection may hold buffers without progress while others need them.
	stallTime = 5 * time.Second
)

// Network is where the node listens and how it reaches others.
type Network struct {
	Listen string // host:port for API, peers and Raft; default 127.0.0.1:7400
	Gossip string // host:port for membership; default 127.0.0.1:7401
	Admin  string // host:port for health and metrics over HTTP; "" is none
	Web    string // host:port for the page; "" is none
	API    string // host:port for the HTTP API; "" is none
	Redis  string // host:port for clients of Redis; "" is none
	// Buffers is how many bytes large requests that arrive and unread answers may take at all addresses
	// together; default a share of Config.Memory, or 512 MiB.
	Buffers int64
	// RedisKeyspace is the keyspace that clients of Redis use until they select another; "" means the cluster's
	// first keyspace.
	RedisKeyspace string
	// HTTPHosts are names at which Web and API are served without a login, a certificate or a token, besides
	// those of the node and its machine.
	HTTPHosts []string
	// PlainHTTP makes Admin, Web, API and Redis use no TLS, also where other machines can reach them.
	PlainHTTP bool
	// Advertise is the HOST or HOST:PORT at which others reach Listen. Its host is also used for
	// Gossip, with AdvertiseGossipPort as the port. See link.Config.
	Advertise           string
	AdvertiseGossipPort int
	// Certs is a directory of package certs with the node's certificate and the keys of gossip. Other
	// nodes and all clients must then have certificates of the same CA. Without it nothing is encrypted.
	Certs string
	// AcceptPlain is AcceptPlainAll or AcceptPlainClients while a running cluster changes over to
	// Certs; otherwise "".
	AcceptPlain string
	// IgnoreUsers lets a node without Certs serve everybody although its cluster has users. Without it such a node
	// exits. It is for recovery from a lost CA.
	IgnoreUsers bool
	// NoForwarding makes the node neither forward the connections of clients nor accept forwarded ones.
	NoForwarding bool
	// Endpoint, if set, replaces the sockets of Listen and Gossip. The node closes it.
	Endpoint *link.Endpoint
	// DialSeed connects to an address of Join; TCP if nil.
	DialSeed func(ctx context.Context, addr string) (net.Conn, error)
}

// Storage configures the node's engine.
type Storage struct {
	FS        vfs.FS // nil is the real disk
	MemTable  uint64 // bytes; 0 is a share of Config.Memory, or the engine's default
	Cache     int64  // bytes; 0 is a share of Config.Memory, or the engine's default
	KeyCaches int64  // bytes of all groups; 0 is a share of Config.Memory, or up to 8 MiB for each group
	// CheckCaches makes the node compare each answer from a cache with the storage, and end if they differ.
	CheckCaches bool
	// Compaction sets when the logs of cp groups are cut; cp's default if zero.
	Compaction cp.Compaction
	// CausalLog limits the log of an ap group, in bytes; ap's default if 0.
	CausalLog uint64
	// MemoryLogs limits the logs of all groups with durability memory together, in bytes. 0 is a share of
	// Config.Memory, or 256 MiB.
	MemoryLogs int64
	// Windows limits how much the windows of all ap streams together grow on long links, in bytes. 0 is a share of
	// Config.Memory, or 64 MiB.
	Windows int64
	// SyncFirst makes the leader of a cp group sync an entry before it sends it. Each write then
	// takes one disk's time longer, and a disk that hangs holds up its leader.
	SyncFirst bool
}

// Timing sets how quickly the node notices that others are gone.
type Timing struct {
	Raft       cp.Timing
	Membership membership.Profile
}

// Classroom is the timing for nodes in one process without real disks.
var Classroom = Timing{Raft: cp.Classroom, Membership: membership.Classroom}

// Values of Network.AcceptPlain: who may connect without TLS.
const (
	AcceptPlainAll     = "all" // nodes and clients
	AcceptPlainClients = "clients"
)

// Values of Config.RaftLog.
const (
	RaftLogEngine = "engine"
	RaftLogBolt   = "boltdb"
)

// maxRequests is the default limit of reads and writes in progress: that of 32 nearby clients with full
// bulkheads. A node that serves 30,000 a second is then a quarter of a second behind.
const maxRequests = 8192

func (c Config) withDefaults() Config {
	c.Network.Listen = cmp.Or(c.Network.Listen, "127.0.0.1:7400")
	c.Network.Gossip = cmp.Or(c.Network.Gossip, "127.0.0.1:7401")
	share := divide(c.Memory)
	c.Storage.MemTable = cmp.Or(c.Storage.MemTable, uint64(share.memTable))
	c.Storage.Cache = cmp.Or(c.Storage.Cache, share.cache)
	c.Storage.KeyCaches = cmp.Or(c.Storage.KeyCaches, share.recent)
	c.Storage.MemoryLogs = cmp.Or(c.Storage.MemoryLogs, share.logs, defaultMemoryLogs)
	c.Storage.Windows = cmp.Or(c.Storage.Windows, share.windows, defaultWindows)
	c.Network.Buffers = cmp.Or(c.Network.Buffers, share.buffers, defaultBuffers)
	c.Limits.WriteBytes = cmp.Or(c.Limits.WriteBytes, share.writes)
	c.Limits.Requests = cmp.Or(c.Limits.Requests, maxRequests)
	c.Limits.Calls = cmp.Or(c.Limits.Calls, share.calls, defaultCalls)
	if c.Network.DialSeed == nil {
		c.Network.DialSeed = netdial.Default.Connect
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.DroppedLines == nil {
		c.DroppedLines = func() uint64 { return 0 }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Logger = slog.New(telemetry.Logs(c.Logger.Handler()))
	c.AuditLogger = cmp.Or(c.AuditLogger, c.Logger)
	return c
}

func (c Config) validate() error {
	if err := contract.CheckName("node", c.Node); err != nil {
		return err
	}
	switch {
	case c.Data == "":
		return &store.Error{Code: store.Invalid, Msg: "the node has no data directory", Try: "--data DIR"}
	case c.RaftLog != "" && c.RaftLog != RaftLogEngine && c.RaftLog != RaftLogBolt:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("raft log %q is not known", c.RaftLog), Try: "--raft-log engine or --raft-log boltdb"}
	case c.RaftLog == RaftLogBolt && c.Storage.FS != nil:
		return &store.Error{Code: store.Invalid, Msg: "a boltdb raft log needs a real disk", Try: "--raft-log engine"}
	case c.NewCluster && len(c.Join) > 0:
		return &store.Error{Code: store.Invalid, Msg: "a node cannot start a new cluster and join another one", Try: "either --new-cluster or --join"}
	case c.Network.AdvertiseGossipPort < 0 || c.Network.AdvertiseGossipPort > math.MaxUint16:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--advertise-gossip-port %d is not a valid port", c.Network.AdvertiseGossipPort), Try: "--advertise-gossip-port 7401, or none"}
	case c.Network.AcceptPlain != "" && c.Network.AcceptPlain != AcceptPlainAll && c.Network.AcceptPlain != AcceptPlainClients:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--accept-plain=%s is not known", c.Network.AcceptPlain), Try: "--accept-plain, or --accept-plain=clients"}
	case c.Network.AcceptPlain != "" && c.Network.Certs == "":
		return &store.Error{Code: store.Invalid, Msg: "--accept-plain is for a node with certificates; one without accepts nothing else", Try: "--certs DIR --accept-plain"}
	case c.Network.IgnoreUsers && c.Network.Certs != "":
		return &store.Error{Code: store.Invalid, Msg: "--ignore-users is for a node without certificates; one with --certs always enforces permissions", Try: "the same without --ignore-users"}
	case c.Network.RedisKeyspace != "" && contract.CheckName("keyspace", c.Network.RedisKeyspace) != nil:
		return contract.CheckName("keyspace", c.Network.RedisKeyspace)
	case c.Memory != 0 && c.Memory < MinMemory:
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("%d bytes of memory are too few for a node", c.Memory),
			Try: fmt.Sprintf("--memory %dMiB or more, or none", MinMemory>>20),
		}
	case c.Expect < 0:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d expected nodes", c.Expect)}
	case c.Limits.Requests < 0:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("at most %d requests at a time", c.Limits.Requests), Try: fmt.Sprintf("--max-requests %d", maxRequests)}
	case c.Limits.Rate < 0:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("at most %d requests a second from a host", c.Limits.Rate), Try: "--client-rate 10000, or none"}
	}
	return gateway.Hosts(c.Network.HTTPHosts).Check()
}

// logFor returns the factory of a group's Raft log.
func (c Config) logFor(group store.GroupID) cp.LogFactory {
	catalogOnDisk := group == contract.CatalogGroup && c.Storage.FS == nil && c.RaftLog == ""
	if c.RaftLog == RaftLogBolt || catalogOnDisk {
		return cp.BoltLog
	}
	if c.Storage.SyncFirst {
		return cp.SyncFirst
	}
	return cp.EngineLog
}
