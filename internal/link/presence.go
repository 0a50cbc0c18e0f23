package link

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"

	"github.com/dialkv/dialkv/store"
)

// Incarnation identifies one process of a node.
type Incarnation struct {
	Start uint64 // orders the runs of a node: above that of every run before it
	Run   uint64 // drawn by the process
}

// presence is how a process introduces itself besides its name: its cluster, its start and run, and
// its address. A process without a cluster has the number 0.
type presence struct {
	Incarnation
	cluster uint64
	addr    string

	told     uint64 // the cluster that this process named to it; not sent
	examined bool   // it has asked for the history of this process; not sent
	older    bool   // it has not proved that it runs this release or a later one; not sent
	strict   bool   // it refuses older releases; not sent
	history         // of its directory; see history.go
}

// outdated reports whether the process was told another cluster than own. Clients and processes
// behind a Carrier have no run and are told nothing.
func (p presence) outdated(own uint64) bool { return p.Run != 0 && p.told != own }

func clusterNumber(name string) uint64 {
	if name == "" {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64()
}

const (
	maxAddr     = 255
	presenceMax = 3*8 + 1 + maxAddr
)

// encode encodes cluster, start and run with eight bytes each, and the length and bytes of the
// address. An address that is too long is left out, and then nobody can ask there.
func (p presence) encode() []byte {
	if len(p.addr) > maxAddr {
		p.addr = ""
	}
	b := make([]byte, 0, presenceMax)
	for _, n := range []uint64{p.cluster, p.Start, p.Run} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return append(append(b, byte(len(p.addr))), p.addr...)
}

// readPresence decodes the result of encode, and reads nothing more.
func readPresence(r io.Reader) (presence, error) {
	var head [3*8 + 1]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return presence{}, err
	}
	p := presence{
		cluster:     binary.BigEndian.Uint64(head[:]),
		Incarnation: Incarnation{Start: binary.BigEndian.Uint64(head[8:]), Run: binary.BigEndian.Uint64(head[16:])},
	}
	addr := make([]byte, head[24])
	if _, err := io.ReadFull(r, addr); err != nil {
		return presence{}, err
	}
	p.addr = string(addr)
	return p, nil
}

// DuplicateNode describes two living processes of one node. One of them runs on a copy of the other's data
// directory.
type DuplicateNode struct {
	Node                  string
	Kept, Refused         Incarnation
	KeptAddr, RefusedAddr string
}

// error returns the error for the refused process.
func (t DuplicateNode) error() *store.Error {
	return &store.Error{
		Code: store.AlreadyExists, Op: "start", Node: t.Node,
		Msg: fmt.Sprintf("two processes run as node %s: this one at %s, and one at %s that was started before; one data directory is a copy of the other, and the later process stops",
			t.Node, t.RefusedAddr, t.KeptAddr),
		Try: "a new node with an empty --data directory and an --id that was never used. To move the node, stop it before you copy its directory. If this directory has served since it was copied, keep it, and start it again once the other process has exited",
	}
}

// Met returns the address that the node's last process has sent, and the number of its start. It
// returns false for a node that was not met, or is of another cluster.
func (e *Endpoint) Met(name string) (addr string, start uint64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := e.nodes[name]; s != nil && s.addr != "" {
		return s.addr, s.last.Start, true
	}
	return "", 0, false
}

// Plain reports whether the node was last met without TLS, by an endpoint that uses it.
func (e *Endpoint) Plain(name string) bool {
	s, ok := e.world.(*sockets)
	return ok && s.plain.isPlain(name)
}
