package node

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// runs stores the last process that this node has met of each other node. It is in the engine, so
// that an old copy of a directory is recognized even after a restart of the whole cluster.
type runs struct {
	space *engine.Space

	mu      sync.Mutex
	closed  bool
	writing sync.WaitGroup
}

const runsKind = 2

func openRuns(e *engine.Engine) *runs { return &runs{space: e.Space(store.GroupID{}, runsKind)} }

// begin reports whether a row may be written. The caller must then call writing.Done.
func (r *runs) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.writing.Add(1)
	}
	return !r.closed
}

// close waits for the rows that are being written. It must be called before the engine is closed,
// because other nodes connect until the end.
func (r *runs) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.writing.Wait()
}

const runNumbers = 4 * 8 // a row is Start, Run, Follows and Written, eight bytes each, and the address

// put writes a row. It is durable when put returns.
func (r *runs) put(node string, run link.Run) error {
	if !r.begin() {
		return net.ErrClosed
	}
	defer r.writing.Done()
	row := make([]byte, 0, runNumbers+len(run.Addr))
	for _, n := range []uint64{run.Start, run.Run, run.Follows, run.Written} {
		row = binary.BigEndian.AppendUint64(row, n)
	}
	b := r.space.Batch()
	b.Set([]byte(node), append(row, run.Addr...))
	return b.Commit(true)
}

func (r *runs) list() (all map[string]link.Run, err error) {
	all = make(map[string]link.Run)
	view := r.space.View()
	defer view.Close()
	for node, row := range view.Scan(nil, nil, &err) {
		if len(row) < runNumbers {
			return nil, &store.Error{Code: store.Corrupt, Msg: fmt.Sprintf("the list of nodes that were met has %d bytes for %q", len(row), node)}
		}
		number := func(i int) uint64 { return binary.BigEndian.Uint64(row[8*i:]) }
		all[string(node)] = link.Run{
			Incarnation: link.Incarnation{Start: number(0), Run: number(1)}, Follows: number(2), Written: number(3), Addr: string(row[runNumbers:]),
		}
	}
	return all, err
}

// announceMember announces the node as a member of its cluster. It first writes the number of the
// start to the directory; otherwise, after a crash in between, others would take the directory for
// an old copy. It returns an error if others refuse this process, or if its certificate is of another
// cluster.
func (n *Node) announceMember(ctx context.Context) error {
	if err := n.checkCluster(); err != nil {
		return err
	}
	if err := n.id.save(n.engine); err != nil {
		return err
	}
	n.id.saved = true
	met, err := n.runs.list()
	if err != nil {
		return err
	}
	n.markSoleMember(met)
	n.endpoint.Recall(met)
	n.introduce()
	return n.contactKnownNodes(ctx, met)
}

const (
	knockWait  = 500 * time.Millisecond // for half of the nodes that were met
	knockGrace = 50 * time.Millisecond  // then, for the others
	knockLimit = 3 * time.Second        // for one node
)

// contactKnownNodes connects once to every node that was met before. A node that knows a later
// start of this one refuses the connection, which ends this process: see link.Endpoint.Expelled.
// Replicas are opened only afterwards, so that an old copy does not vote. Nodes that do not answer
// delay a start by knockWait at most. knock returns an error if this process is refused.
func (n *Node) contactKnownNodes(ctx context.Context, met map[string]link.Run) error {
	var nodes []shard.Node
	for name, run := range met {
		nodes = append(nodes, shard.Node{Name: name, Addr: run.Addr})
	}
	n.book.learn(nodes)
	answers := make(chan error, len(met))
	for name := range met {
		go func() {
			ctx, cancel := context.WithTimeout(ctx, knockLimit)
			defer cancel()
			c, err := n.endpoint.Dial(ctx, name, link.Calls)
			if err == nil {
				_ = c.Close()
			}
			answers <- err
		}()
	}
	patience := time.NewTimer(knockWait)
	defer patience.Stop()
	answered := 0
	for range met {
		select {
		case err := <-answers:
			if err == nil {
				answered++
			}
			if answered == (len(met)+1)/2 {
				patience.Reset(knockGrace)
			}
		case <-patience.C:
			return n.endpoint.Err()
		case <-n.endpoint.Expelled():
			return n.endpoint.Err()
		}
	}
	return n.endpoint.Err()
}

// dateEvery is how often a running node dates its directory.
const dateEvery = time.Minute

// renewStart writes a larger number to the directory every minute and tells the others. So they
// also recognize copies that were made since the last start, except for the latest.
func (n *Node) renewStart(ctx context.Context) error {
	id := n.id
	for sleep.For(ctx, dateEvery) == nil {
		id.Start = startAfter(id.Start, n.cfg.Clock())
		if err := id.save(n.engine); err != nil {
			n.cfg.Logger.Warn("the data directory could not be dated", "node", n.cfg.Node, "error", err)
			continue
		}
		if err := n.members.SetMeta(nodeMeta{start: n.id.Start, written: id.Start}.encode()); err != nil {
			return err
		}
	}
	return nil
}

// nodeMeta is what gossip carries of a node besides its addresses.
type nodeMeta struct {
	start   uint64 // the number of its start
	written uint64 // the last number that it wrote to its directory
}

func (m nodeMeta) encode() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.start), m.written)
}

// decodeMeta returns zeros if the data is missing.
func decodeMeta(b []byte) nodeMeta {
	if len(b) < 16 {
		return nodeMeta{}
	}
	return nodeMeta{start: binary.BigEndian.Uint64(b), written: binary.BigEndian.Uint64(b[8:])}
}
