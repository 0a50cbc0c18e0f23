package raftnet

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/stall"
)

// network sends Raft's requests to other members of a group and receives theirs. It uses the
// protocol of raft.NetworkTransport. That type allocates 256 KiB at each end
// of a connection, and a node has several connections for each group and member.
//
// A request is a byte with its kind, and its fields. The response is an error text and the
// response's fields. All but the byte is msgpack. A connection carries one request at a time. The
// data of a snapshot follows the request, and then the connection is closed. Progress reports may precede a
// response (progress.go).
type network struct {
	node    string
	mux     *Mux
	connect func(member string) (net.Conn, error)
	lease   time.Duration // Config.Lease
	// Raft's requests have no context, so the transport has its own.
	ctx context.Context

	mu   sync.Mutex
	idle map[raft.ServerAddress][]*peerConn
}

// The kinds of requests.
const (
	appendEntries byte = iota
	requestVote
	installSnapshot
	timeoutNow
	requestPreVote
)

const (
	maxIdleConns = 3 // to each member
	// maxDials limits the connections for entries that the groups open to one node at a time. On a narrow
	// link, more TLS handshakes would all time out together.
	maxDials = 8
	// requestBuffer holds most requests of a busy leader, so that they take one system call.
	requestBuffer = 32 << 10
)

var encoding, decoding = newEncoding(), newDecoding()

// newDecoding returns a decoding that allocates the data of a usual entry at once. By default it would
// grow in steps of 256 KiB, and be copied at each.
func newDecoding() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.MaxInitLen = 2 * maxAppendBytes
	return h
}

// newEncoding returns the encoding of raft.NetworkTransport, which differs from the default in how it writes times.
func newEncoding() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}

// peerConn is a connection to another member.
type peerConn struct {
	net.Conn
	member string
	in     *bufio.Reader
	dec    *codec.Decoder
}

// request is an outgoing request.
type request struct {
	kind       byte
	args, resp any
	// snapshot follows args, and is closed as soon as it was sent.
	snapshot io.Reader
	// size is that of the entries or the snapshot.
	size int64
	// limit, if not 0, is the time after which the request is abandoned even if it makes progress.
	limit time.Duration
	// progress, if not nil, is called for each progress report. The request is abandoned if it returns false.
	progress func(r report, age time.Duration) bool
}

var (
	errAbandoned = errors.New("cp: the request is no longer needed")
	errDialsBusy = errors.New("cp: other groups are still connecting to the node")
)

// remoteError is the error text of a response. The connection can be used again.
type remoteError string

func (e remoteError) Error() string { return string(e) }

func (n *network) AppendEntries(_ raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return n.call(to, request{kind: appendEntries, args: args, resp: resp, size: int64(sizeOf(args))})
}

func (n *network) LocalAddr() raft.ServerAddress { return raft.ServerAddress(n.node) }

func (n *network) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

func (n *network) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// call sends a request and waits for the response as long as the member reports progress.
func (n *network) call(to raft.ServerAddress, r request) error {
	c, err := n.conn(to, r.size)
	if err != nil {
		return err
	}
	err = n.exchange(c, r)
	if broken(err) {
		_ = c.Close()
		n.closeIdleTo(to) // they lead to the same process, which may have ended
		return err
	}
	n.keep(to, c)
	return err
}

// conn returns an idle connection to a member, or a new one, for a request of the given size.
func (n *network) conn(to raft.ServerAddress, size int64) (*peerConn, error) {
	if c := n.takeIdle(to); c != nil {
		return c, nil
	}
	if dials := n.mux.peer(string(to)).dials; dials != nil && size > 0 {
		select {
		case dials <- struct{}{}:
			defer func() { <-dials }()
		case <-n.ctx.Done():
			return nil, raft.ErrTransportShutdown
		case <-time.After(RequestTimeout):
			return nil, errDialsBusy
		}
	}
	return n.dial(to)
}

func (n *network) takeIdle(to raft.ServerAddress) *peerConn {
	n.mu.Lock()
	defer n.mu.Unlock()
	idle := n.idle[to]
	if len(idle) == 0 {
		return nil
	}
	n.idle[to] = idle[:len(idle)-1]
	return idle[len(idle)-1]
}

func (n *network) dial(to raft.ServerAddress) (*peerConn, error) {
	c, err := n.connect(string(to))
	if err != nil {
		return nil, err
	}
	in := bufio.NewReaderSize(c, 512)
	return &peerConn{c, string(to), in, codec.NewDecoder(in, decoding)}, nil
}

func (n *network) keep(to raft.ServerAddress, c *peerConn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.idle[to]) == maxIdleConns {
		_ = c.Close()
		return
	}
	if n.idle == nil {
		n.idle = make(map[raft.ServerAddress][]*peerConn)
	}
	n.idle[to] = append(n.idle[to], c)
}

// closeIdleTo closes the idle connections to a member.
func (n *network) closeIdleTo(member raft.ServerAddress) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.idle[member] {
		_ = c.Close()
	}
	delete(n.idle, member)
}

// closeIdle closes the idle connections to all members.
func (n *network) closeIdle() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, idle := range n.idle {
		for _, c := range idle {
			_ = c.Close()
		}
	}
	clear(n.idle)
}

// exchange sends a request over c and receives its response.
func (n *network) exchange(c *peerConn, r request) error {
	limit := n.mux.silenceLimit(c.member)
	if r.size <= stall.Large {
		out := stall.Writer{To: c, SetDeadline: c.SetWriteDeadline, Limit: stall.Limit{Silence: limit}}
		if err := r.send(&out); err != nil {
			return err
		}
		return n.awaitResponse(c, r, limit)
	}
	defer time.AfterFunc(fillsLinkAfter(n.lease)+3*n.mux.RoundTrip(c.member), func() { n.mux.noteSlow(c.member, queueDelay) }).Stop()
	// Reports must be read while the write blocks. A failure of either direction ends the other.
	_ = c.SetWriteDeadline(time.Time{})
	sent := make(chan error, 1)
	go func() { sent <- c.closeIfBroken(r.send(c)) }()
	err := c.closeIfBroken(n.awaitResponse(c, r, limit))
	return errors.Join(err, <-sent)
}

// closeIfBroken closes c after any error but a remoteError, and returns err.
func (c *peerConn) closeIfBroken(err error) error {
	if broken(err) {
		_ = c.Close()
	}
	return err
}

// broken reports whether a request has failed without a response.
func broken(err error) bool {
	_, responded := errors.AsType[remoteError](err)
	return err != nil && !responded
}

// awaitResponse reads progress reports until the response arrives. It fails after a silence of at least limit.
func (n *network) awaitResponse(c *peerConn, r request, limit time.Duration) error {
	var progress stall.Progress
	began := time.Now()
	for {
		_ = c.SetReadDeadline(time.Now().Add(progress.Left(began, limit)))
		next, err := c.in.ReadByte()
		if err != nil {
			return err
		}
		if report(next) != arriving && report(next) != processing {
			_ = c.in.UnreadByte()
			return c.receive(r.resp)
		}
		progress.Continue(began, reportPeriod)
		// A partly sent snapshot is costly to repeat, so the sender tolerates the same pauses as the receiver.
		if r.snapshot != nil {
			limit = max(limit, maxSilence)
		}
		n.mux.noteSlow(c.member, time.Since(began))
		if report(next) == arriving {
			n.mux.noteTransfer(c.member)
		}
		age := time.Since(began)
		if (r.limit > 0 && age >= r.limit) || (r.progress != nil && !r.progress(report(next), age)) {
			return errAbandoned
		}
	}
}

// receive receives the response to a request.
func (c *peerConn) receive(resp any) error {
	var text string
	if err := c.dec.Decode(&text); err != nil {
		return err
	}
	if err := c.dec.Decode(resp); err != nil {
		return err
	}
	if text != "" {
		return remoteError(text)
	}
	return nil
}

// message is an encoded message.
type message struct {
	bytes.Buffer
	enc *codec.Encoder
}

var messages = sync.Pool{New: func() any {
	m := new(message)
	m.enc = codec.NewEncoder(&m.Buffer, encoding)
	return m
}}

// send writes the request.
func (r request) send(to io.Writer) error {
	m := messages.Get().(*message)
	m.WriteByte(r.kind)
	err := m.send(to, r.args)
	if err == nil && r.snapshot != nil {
		_, err = io.Copy(to, r.snapshot)
		release(r.snapshot)
	}
	return err
}

// send encodes the parts, sends the message, and frees it.
func (m *message) send(to io.Writer, parts ...any) error {
	for _, part := range parts {
		if err := m.enc.Encode(part); err != nil {
			return err
		}
	}
	_, err := to.Write(m.Bytes())
	if m.Cap() <= 2*maxAppendBytes {
		m.Reset()
		messages.Put(m)
	}
	return err
}

// serve processes the requests of an incoming connection, until it ends or process returns false. It calls progress
// whenever a report is due.
func (m *Mux) serve(c net.Conn, progress func(report), process func(raft.RPC) (raft.RPCResponse, bool)) {
	defer c.Close()
	source := m.newRequestReader(c, func(r report) {
		progress(r)
		_ = c.SetWriteDeadline(time.Now().Add(maxSilence))
		_, _ = c.Write([]byte{byte(r)}) // after an error the response fails, too
	})
	in := bufio.NewReaderSize(source, requestBuffer)
	dec := codec.NewDecoder(in, decoding)
	for source.begin(in) == nil {
		resp, ok := processRequest(in, dec, process)
		if source.end(); !ok {
			return
		}
		text := ""
		if resp.Error != nil {
			text = resp.Error.Error()
		}
		_ = c.SetWriteDeadline(time.Now().Add(maxSilence))
		if messages.Get().(*message).send(c, text, resp.Response) != nil {
			return
		}
	}
}

// processRequest reads a request whose first byte has arrived, and processes it. It returns false if there is no
// response.
func processRequest(in *bufio.Reader, dec *codec.Decoder, process func(raft.RPC) (raft.RPCResponse, bool)) (raft.RPCResponse, bool) {
	kind, _ := in.ReadByte()
	rpc, err := receiveRequest(kind, in, dec)
	if err != nil {
		return raft.RPCResponse{}, false
	}
	resp, ok := process(rpc)
	if ok && rpc.Reader != nil { // the sender expects the response after the whole snapshot
		_, err = io.Copy(io.Discard, rpc.Reader)
	}
	return resp, ok && err == nil
}

// receiveRequest reads the fields of a request of the given kind.
func receiveRequest(kind byte, in io.Reader, dec *codec.Decoder) (rpc raft.RPC, err error) {
	switch kind {
	case appendEntries:
		rpc.Command = new(raft.AppendEntriesRequest)
	case requestVote:
		rpc.Command = new(raft.RequestVoteRequest)
	case requestPreVote:
		rpc.Command = new(raft.RequestPreVoteRequest)
	case timeoutNow:
		rpc.Command = new(raft.TimeoutNowRequest)
	case installSnapshot:
		snapshot := new(raft.InstallSnapshotRequest)
		err := dec.Decode(snapshot)
		return raft.RPC{Command: snapshot, Reader: io.LimitReader(in, snapshot.Size)}, err
	default:
		return rpc, fmt.Errorf("cp: a request of the unknown kind %d", kind)
	}
	return rpc, dec.Decode(rpc.Command)
}
