package membership

import (
	"io"
	"log"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

// Config configures a node's membership.
type Config struct {
	Cluster  string         // only members of the same cluster see each other
	Endpoint *link.Endpoint // the node's endpoint, and its name; its Gossip listener and packets become ours
	Meta     []byte         // what to tell the others; at most MaxMeta less the cluster and addresses
	// Peers returns the names of the nodes to look for, such as seeds and known nodes. It may
	// include this node. It is called before each round and must not wait.
	Peers   func() []string
	Profile Profile
	Keys    [][]byte // gossip keys of 16, 24 or 32 bytes; the first encrypts, all decrypt; none: plain text
	// Plain, with Keys, reports whether a node has no keys. Such nodes get plain text, and plain text
	// is accepted. It must not wait. Without it all members need keys.
	Plain  func(node string) bool
	Events Events
}

// MaxMeta is the maximum size of the data that is sent with a node's name.
const MaxMeta = memberlist.MetaMaxSize

// Events has functions that are called when something changes. Each may be nil.
type Events struct {
	Joined func(Member)      // also when a member's meta or addresses changed
	Left   func(Member)      // left or was declared dead
	Log    func(line string) // memberlist's own words; must not wait nor call Members
}

func (c Config) validate() error {
	if c.Endpoint == nil {
		return &store.Error{Code: store.Invalid, Msg: "membership needs an endpoint"}
	}
	return contract.CheckName("cluster", c.Cluster)
}

func (c Config) withDefaults() Config {
	if c.Peers == nil {
		c.Peers = func() []string { return nil }
	}
	if c.Events.Joined == nil {
		c.Events.Joined = func(Member) {}
	}
	if c.Events.Left == nil {
		c.Events.Left = func(Member) {}
	}
	if c.Events.Log == nil {
		c.Events.Log = func(string) {}
	}
	c.Meta = slices.Clone(c.Meta)
	return c
}

func badKey(err error) error {
	return &store.Error{Code: store.Invalid, Msg: "a gossip key cannot be used", Try: "keys of 16, 24 or 32 bytes", Cause: err}
}

// Profile sets how quickly a cluster notices changes, and so how much it sends.
type Profile uint8

const (
	LAN       Profile = iota // a dead node is dropped after about 6 s
	Classroom                // after about 1 s; for a few nodes in one process
)

// settings returns memberlist's configuration with the intervals of the profile.
func (p Profile) settings() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	if p == Classroom {
		c.ProbeInterval = 200 * time.Millisecond // ping one peer this often
		c.ProbeTimeout = 100 * time.Millisecond  // then ask others to ping it
		c.SuspicionMult = 3                      // scales the time that a suspect has to refute
		c.SuspicionMaxTimeoutMult = 3            // extends it if no other node confirms
		c.GossipInterval = 50 * time.Millisecond // pass news on this often
		c.PushPullInterval = 5 * time.Second     // exchange the whole list with a peer
	}
	return c
}

// round returns a random wait before the next search for missing peers.
func (p Profile) round() time.Duration {
	if p == Classroom {
		return 500*time.Millisecond + rand.N(time.Second)
	}
	return 2*time.Second + rand.N(3*time.Second)
}

func (m *Members) settings(t *transport) *memberlist.Config {
	c := m.cfg.Profile.settings()
	c.BindPort, c.AdvertisePort = madeUpPort, madeUpPort
	c.TCPTimeout = 2 * time.Second // the default lets an unreachable peer delay a round of joins by 10 s
	c.DeadNodeReclaimTime = 10 * time.Second
	c.UDPBufferSize = 1300      // with link's preface still one Ethernet frame
	c.EnableCompression = false // the filter refuses compressed messages
	c.Name = m.cfg.Endpoint.Name()
	c.Label = m.cfg.Cluster
	c.Transport = t
	c.RequireNodeNames = true
	c.Keyring = m.keyring
	c.GossipVerifyIncoming = m.cfg.Plain == nil
	// With an Alive delegate, memberlist ignores alive messages that have a short version list.
	hooks := &hooks{m}
	c.Delegate, c.Events, c.Alive, c.Merge = hooks, hooks, hooks, hooks
	c.Logger = log.New(lines(func(line string) {
		m.suspicions.note(line)
		m.cfg.Events.Log(line)
	}), "", 0)
	return c
}

// lines is an io.Writer that is called with each line of a log.
type lines func(line string)

var _ io.Writer = lines(nil)

func (f lines) Write(b []byte) (int, error) {
	f(strings.TrimSuffix(string(b), "\n"))
	return len(b), nil
}
