package raftnet

import (
	"errors"
	"io"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// library is raft.NetworkTransport on a loopback address.
type library struct {
	*raft.NetworkTransport
	addr string
}

type loopback struct{ net.Listener }

func (loopback) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", string(to), timeout)
}

func newLibrary(t *testing.T) library {
	t.Helper()
	ln := listen(t)
	l := library{raft.NewNetworkTransport(loopback{ln}, 3, time.Second, io.Discard), ln.Addr().String()}
	t.Cleanup(func() {
		l.CloseStreams()
		_ = l.Close()
	})
	return l
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	n := &network{mux: NewMux(nil), connect: func(to string) (net.Conn, error) { return net.Dial("tcp", to) }}
	t.Cleanup(n.closeIdle)
	return n
}

func (n *network) RequestVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return n.call(to, request{kind: requestVote, args: args, resp: resp})
}

func (n *network) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return n.call(to, request{kind: requestPreVote, args: args, resp: resp})
}

func (n *network) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return n.call(to, request{kind: timeoutNow, args: args, resp: resp})
}

// InstallSnapshot uses the connection as Transport.InstallSnapshot does.
func (n *network) InstallSnapshot(_ raft.ServerID, to raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	c, err := n.dial(to)
	if err != nil {
		return err
	}
	defer c.Close()
	return n.exchange(c, request{kind: installSnapshot, args: args, resp: resp, snapshot: data, size: args.Size})
}

// arrived is a request as the other end has received it.
type arrived struct {
	request any
	data    string
}

// exchange sends a request of each kind to a member that answers with answer, and checks what arrives
// at both ends.
func exchange(t *testing.T, from *network, to string, answer func(func(raft.RPC) raft.RPCResponse)) {
	t.Helper()
	header := raft.RPCHeader{ProtocolVersion: 3, ID: []byte("n1"), Addr: []byte("n1")}
	entry := &raft.Log{Index: 8, Term: 3, Type: raft.LogCommand, Data: make([]byte, 3*requestBuffer), Extensions: []byte("x"), AppendedAt: time.Unix(1700000000, 5).UTC()}
	const snapshot = "the rows of a snapshot"
	requests := []struct{ args, resp, want any }{
		{&raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 7, PrevLogTerm: 2, Entries: []*raft.Log{entry}, LeaderCommitIndex: 7}, new(raft.AppendEntriesResponse), &raft.AppendEntriesResponse{RPCHeader: header, Term: 3, LastLog: 8, Success: true}},
		{&raft.RequestVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 8, LastLogTerm: 3, LeadershipTransfer: true}, new(raft.RequestVoteResponse), &raft.RequestVoteResponse{RPCHeader: header, Term: 4, Granted: true}},
		{&raft.RequestPreVoteRequest{RPCHeader: header, Term: 4, LastLogIndex: 8, LastLogTerm: 3}, new(raft.RequestPreVoteResponse), &raft.RequestPreVoteResponse{RPCHeader: header, Term: 4, Granted: true}},
		{&raft.TimeoutNowRequest{RPCHeader: header}, new(raft.TimeoutNowResponse), &raft.TimeoutNowResponse{RPCHeader: header}},
		{&raft.InstallSnapshotRequest{RPCHeader: header, Term: 3, LastLogIndex: 8, LastLogTerm: 3, Configuration: []byte("c"), ConfigurationIndex: 1, Size: int64(len(snapshot))}, new(raft.InstallSnapshotResponse), &raft.InstallSnapshotResponse{RPCHeader: header, Term: 3, Success: true}},
	}
	for _, refused := range []bool{true, false} {
		for _, r := range requests {
			want, received := arrived{request: r.args}, make(chan arrived, 1)
			answer(func(rpc raft.RPC) raft.RPCResponse {
				got := arrived{request: rpc.Command}
				if rpc.Reader != nil {
					data, _ := io.ReadAll(rpc.Reader)
					got.data = string(data)
				}
				received <- got
				if refused {
					return raft.RPCResponse{Response: r.want, Error: errors.New("refused")}
				}
				return raft.RPCResponse{Response: r.want}
			})
			var err error
			switch args := r.args.(type) {
			case *raft.AppendEntriesRequest:
				err = from.AppendEntries("n2", raft.ServerAddress(to), args, r.resp.(*raft.AppendEntriesResponse))
			case *raft.RequestVoteRequest:
				err = from.RequestVote("n2", raft.ServerAddress(to), args, r.resp.(*raft.RequestVoteResponse))
			case *raft.RequestPreVoteRequest:
				err = from.RequestPreVote("n2", raft.ServerAddress(to), args, r.resp.(*raft.RequestPreVoteResponse))
			case *raft.TimeoutNowRequest:
				err = from.TimeoutNow("n2", raft.ServerAddress(to), args, r.resp.(*raft.TimeoutNowResponse))
			case *raft.InstallSnapshotRequest:
				err = from.InstallSnapshot("n2", raft.ServerAddress(to), args, r.resp.(*raft.InstallSnapshotResponse), strings.NewReader(snapshot))
				want.data = snapshot
			}
			if refused && (err == nil || err.Error() != "refused") || !refused && err != nil {
				t.Errorf("%T: error %v", r.args, err)
			}
			if got := <-received; !reflect.DeepEqual(got, want) {
				t.Errorf("%T arrived as %+v", r.args, got)
			}
			if !reflect.DeepEqual(r.resp, r.want) {
				t.Errorf("%T was answered with %+v", r.args, r.resp)
			}
		}
	}
}

func TestLibraryUnderstandsRequests(t *testing.T) {
	peer := newLibrary(t)
	exchange(t, newNetwork(t), peer.addr, func(respond func(raft.RPC) raft.RPCResponse) {
		go func() {
			rpc := <-peer.Consumer()
			resp := respond(rpc)
			rpc.Respond(resp.Response, resp.Error)
		}()
	})
}

func TestRequestsKeepTheirFields(t *testing.T) {
	ln, answers := listen(t), make(chan func(raft.RPC) raft.RPCResponse, 1)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go NewMux(nil).serve(c, func(report) {}, func(rpc raft.RPC) (raft.RPCResponse, bool) { return (<-answers)(rpc), true })
		}
	}()
	exchange(t, newNetwork(t), ln.Addr().String(), func(respond func(raft.RPC) raft.RPCResponse) { answers <- respond })
}

// A member that was restarted is reached at the second attempt, although several connections to the
// process before it were idle.
func TestConnectionsToAnEndedProcessAreClosedTogether(t *testing.T) {
	var ends []net.Conn
	n := &network{mux: NewMux(nil), connect: func(string) (net.Conn, error) {
		here, there := net.Pipe()
		ends = append(ends, there)
		go NewMux(nil).serve(there, func(report) {}, func(raft.RPC) (raft.RPCResponse, bool) {
			return raft.RPCResponse{Response: new(raft.TimeoutNowResponse)}, true
		})
		return here, nil
	}}
	defer n.closeIdle()
	var idle []*peerConn
	for range maxIdleConns {
		c, err := n.conn("n2", 0)
		if err != nil {
			t.Fatal(err)
		}
		idle = append(idle, c)
	}
	for _, c := range idle {
		n.keep("n2", c)
	}
	for _, c := range ends {
		_ = c.Close()
	}
	ask := func() error {
		return n.TimeoutNow("n2", "n2", new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse))
	}
	if err := ask(); err == nil {
		t.Error("an ended process has answered")
	}
	if err := ask(); err != nil {
		t.Errorf("the second attempt: %v", err)
	}
}
