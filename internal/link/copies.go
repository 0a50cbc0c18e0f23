package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A data directory that was restored from a backup lacks votes, acknowledged entries and the names
// of causal writes. So a node writes a number to its directory at each start, and a larger one
// at regular intervals. A process tells its peers which number it has found, and they keep the
// last one. If it has found a smaller one, its directory is an old copy, and every peer that knows a
// larger number refuses it.

// Run describes the last process of a node that an endpoint has met.
type Run struct {
	Incarnation
	Follows uint64 // the number that the process found in its directory
	Written uint64 // the last number that it is known to have written there, Start at least
	Addr    string // where the process listened
}

// copyError is the error for a process on an old copy of its node's directory.
type copyError struct {
	err     *store.Error
	written uint64 // a number that is missing in the copy
}

func (c copyError) Error() string { return c.err.Error() }
func (c copyError) Unwrap() error { return c.err }

func oldCopy(node string, written uint64) copyError {
	return copyError{written: written, err: &store.Error{
		Code: store.Denied, Op: "start", Node: node,
		Msg: fmt.Sprintf("the data directory is an old copy: other nodes know that %s wrote to its directory at %s, and that is missing here, so votes and acknowledged writes may be missing, too",
			node, time.UnixMilli(int64(written)).UTC().Format(time.RFC3339)),
		Try: fmt.Sprintf("start with the latest directory of %s; if that is lost, kvctl cluster remove %s --dead, and add a node with an empty directory and an --id that was never used", node, node),
	}}
}

// Recall sets the processes that an earlier process of this node has met, as Remember has stored
// them. It must be called before Introduce.
func (e *Endpoint) Recall(runs map[string]Run) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.Copy(e.runs, runs)
}

// isNewProcess reports whether the process belongs to this cluster and is not the last one that was
// met of its node.
func (e *Endpoint) isNewProcess(name string, who presence) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return name != e.name && who.cluster != 0 && who.cluster == e.own.cluster && e.runs[name].Run != who.Run
}

// checkCopy returns a copyError if the process runs on an old copy of its node's directory.
// Otherwise it stores the process before any of its messages count.
func (e *Endpoint) checkCopy(name string, who presence) error {
	if !e.isNewProcess(name, who) {
		return nil
	}
	e.mu.Lock()
	last, remember := e.runs[name], e.remember
	e.mu.Unlock()
	// A process that started before the last one found its number is no old copy: the last one ran
	// on a copy of its directory. See duplicates.go.
	if who.follows != 0 && who.follows < last.Written && who.Start > last.Follows && !mutant.M50 {
		return oldCopy(name, last.Written)
	}
	now := Run{Incarnation: who.Incarnation, Follows: who.follows, Written: who.Start, Addr: who.addr}
	if remember != nil {
		if err := remember(name, now); err != nil {
			return err
		}
	}
	e.mu.Lock()
	e.runs[name] = now
	e.mu.Unlock()
	return nil
}

// Wrote notes that a process has written a number to its node's directory, if it is the last one
// that was met.
func (e *Endpoint) Wrote(node string, start, number uint64) error {
	e.mu.Lock()
	last, met := e.runs[node]
	remember := e.remember
	e.mu.Unlock()
	if !met || last.Start != start || last.Written >= number {
		return nil
	}
	last.Written = number
	if remember != nil {
		if err := remember(node, last); err != nil {
			return err
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.runs[node].Run == last.Run {
		e.runs[node] = last
	}
	return nil
}

// followsQuestion is sent in place of a random number (see prove) to ask for the number that the
// process has found in its directory. An earlier release returns the question.
const followsQuestion = "follows?"

// askFollows asks the caller of a connection which start it follows; 0 if it does not answer that.
func askFollows(sock net.Conn) (uint64, error) {
	if _, err := sock.Write(append([]byte{prove}, followsQuestion...)); err != nil {
		return 0, err
	}
	var answer [proofLen]byte
	if _, err := io.ReadFull(sock, answer[:]); err != nil || string(answer[:]) == followsQuestion {
		return 0, err
	}
	return binary.BigEndian.Uint64(answer[:]), nil
}

// follows asks a process that was dialed which start it follows, over a separate connection; 0 if
// it does not answer that.
func (s *sockets) follows(ctx context.Context, node, address string, run uint64) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	sock, with, err := s.call(ctx, address, preface{from: s.cfg.Node, to: node, kind: Asking})
	if err != nil {
		return 0, err
	}
	defer sock.Close()
	if with.Run != run {
		return 0, errors.New("link: another process of the node answers now")
	}
	_ = sock.SetReadDeadline(time.Now().Add(greetTimeout))
	var answer [8]byte
	if _, err := io.ReadFull(sock, answer[:]); err != nil {
		if errors.Is(err, io.EOF) { // an earlier release says no more
			err = nil
		}
		return 0, err
	}
	return binary.BigEndian.Uint64(answer[:]), nil
}
