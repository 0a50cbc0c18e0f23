package raftnet

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
)

// network sends Raft's requests to other members of a group and receives theirs. It uses the
// protocol of raft.NetworkTransport, like earlier releases. That type allocates 256 KiB at each end
// of a connection, and a node has several connections for each group and member.
//
// A request is a byte with its kind, and its fields. The response is an error text and the
// response's fields. All but the byte is msgpack. A connection carries one request at a time. The
// data of a snapshot follows the request, and then the connection is closed.
type network struct {
	node    string
	connect func(member string) (net.Conn, error)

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
	// requestBuffer holds most requests of a busy leader, so that they take one system call.
	requestBuffer = 32 << 10
)

var encoding, decoding = releasedEncoding(), newDecoding()

// newDecoding returns a decoding that allocates the data of a usual entry at once. By default it would
// grow in steps of 256 KiB, and be copied at each.
func newDecoding() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.MaxInitLen = 2 * maxAppendBytes
	return h
}

// releasedEncoding returns the encoding of earlier releases, which differs in how it writes times.
func releasedEncoding() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.TimeNotBuiltin = true
	return h
}

// peerConn is a connection to another member.
type peerConn struct {
	net.Conn
	dec *codec.Decoder
}

// remoteError is the error text of a response. The connection can be used again.
type remoteError string

func (e remoteError) Error() string { return string(e) }

func (n *network) AppendEntries(_ raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return n.call(to, appendEntries, args, resp)
}

func (n *network) RequestVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return n.call(to, requestVote, args, resp)
}

func (n *network) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return n.call(to, requestPreVote, args, resp)
}

func (n *network) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return n.call(to, timeoutNow, args, resp)
}

func (n *network) LocalAddr() raft.ServerAddress { return raft.ServerAddress(n.node) }

func (n *network) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

func (n *network) DecodePeer(b []byte) raft.ServerAddress { return raft.ServerAddress(b) }

// call sends a request and waits for the response, for RequestTimeout at most.
func (n *network) call(to raft.ServerAddress, kind byte, args, resp any) error {
	c, err := n.conn(to)
	if err != nil {
		return err
	}
	_ = c.SetDeadline(time.Now().Add(RequestTimeout))
	err = sendRequest(c, kind, args)
	if err == nil {
		err = c.receive(resp)
	}
	if refusal := remoteError(""); err != nil && !errors.As(err, &refusal) {
		_ = c.Close()
		n.closeIdleTo(to) // they lead to the same process, which may have ended
		return err
	}
	n.keep(to, c)
	return err
}

// conn returns an idle connection to a member, or a new one.
func (n *network) conn(to raft.ServerAddress) (*peerConn, error) {
	n.mu.Lock()
	if idle := n.idle[to]; len(idle) > 0 {
		c := idle[len(idle)-1]
		n.idle[to] = idle[:len(idle)-1]
		n.mu.Unlock()
		return c, nil
	}
	n.mu.Unlock()
	return n.dial(to)
}

func (n *network) dial(to raft.ServerAddress) (*peerConn, error) {
	c, err := n.connect(string(to))
	if err != nil {
		return nil, err
	}
	return &peerConn{c, codec.NewDecoder(bufio.NewReaderSize(c, 512), decoding)}, nil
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

// maxStall is how long the receiver of a snapshot may take none of its data.
const maxStall = 30 * time.Second

// sendSnapshot sends a request and the data of a snapshot, closes data, and waits for the response.
// The receiver may take patience to respond, and longer if the snapshot is large.
func (c *peerConn) sendSnapshot(args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader, patience time.Duration) error {
	patience = max(patience, time.Duration(args.Size/leastRate)*time.Second)
	out := steadyWriter{c, min(patience, maxStall)}
	if err := sendRequest(out, installSnapshot, args); err != nil {
		return err
	}
	if _, err := io.Copy(out, data); err != nil {
		return err
	}
	release(data)
	_ = c.SetDeadline(time.Now().Add(patience))
	return c.receive(resp)
}

// steadyWriter gives each write to a connection a time limit of its own.
type steadyWriter struct {
	conn  net.Conn
	limit time.Duration
}

func (w steadyWriter) Write(b []byte) (int, error) {
	_ = w.conn.SetDeadline(time.Now().Add(w.limit))
	return w.conn.Write(b)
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

// sendRequest sends a request.
func sendRequest(to io.Writer, kind byte, args any) error {
	m := messages.Get().(*message)
	m.WriteByte(kind)
	return m.send(to, args)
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

// serve processes the requests of an incoming connection, until it ends or process returns false.
func serve(c net.Conn, process func(raft.RPC) (raft.RPCResponse, bool)) {
	defer c.Close()
	source := &requestReader{conn: c}
	in := bufio.NewReaderSize(source, requestBuffer)
	dec := codec.NewDecoder(in, decoding)
	for {
		source.inRequest = false
		kind, err := in.ReadByte()
		if err != nil {
			return
		}
		source.inRequest = true
		rpc, err := receiveRequest(kind, in, dec)
		if err != nil {
			return
		}
		resp, ok := process(rpc)
		if !ok {
			return
		}
		if rpc.Reader != nil { // the sender reads the response only after it has sent the whole snapshot
			if _, err := io.Copy(io.Discard, rpc.Reader); err != nil {
				return
			}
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

// maxSilence is how long a sender may pause within a request. Raft reads a snapshot on its main
// goroutine, so the member does not vote until the snapshot has arrived or has failed.
const maxSilence = 2 * RequestTimeout

// requestReader reads an incoming connection. It waits without a limit between two requests, and for
// maxSilence within one. After an error all reads fail.
type requestReader struct {
	conn      net.Conn
	inRequest bool
	limited   bool // conn has a read deadline
	err       error
}

func (r *requestReader) Read(b []byte) (n int, err error) {
	switch {
	case r.err != nil:
		return 0, r.err
	case r.inRequest:
		_ = r.conn.SetReadDeadline(time.Now().Add(maxSilence))
	case r.limited:
		_ = r.conn.SetReadDeadline(time.Time{})
	}
	r.limited = r.inRequest
	n, r.err = r.conn.Read(b)
	return n, r.err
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
