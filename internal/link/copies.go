package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A data directory that was restored from a backup lacks votes, acknowledged entries and the names
// of causal writes. So a node writes a date to its directory at each start and stop, and at regular
// intervals, and its peers keep the last one. A new process tells them which dates its directory has had. If
// a peer knows another one, the directory is an old copy, and that peer refuses it.

// Run describes the last process of a node that an endpoint has met.
type Run struct {
	Incarnation
	Follows uint64 // the date that the process found in its directory
	Written uint64 // the last date that it is known to have written there, Start at least
	Addr    string // where the process listened
}

// Gap is a period in which no process ran on a directory: from its last date to that of the next start. Both
// ends are excluded. Without gaps, an old copy would look recent as soon as a start has dated it.
type Gap struct {
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
}

// MaxGaps is how many gaps a process may report.
const MaxGaps = 64

// history describes the dates that a directory has had before a process started on it.
type history struct {
	follows uint64 // the last one; 0 if unknown
	gaps    []Gap
}

// lacks reports whether a date was written to another directory of the node.
func (h history) lacks(date uint64) bool {
	inGap := slices.ContainsFunc(h.gaps, func(g Gap) bool { return g.After < date && date < g.Before })
	return (h.follows != 0 && h.follows < date || inGap) && !mutant.M50
}

// copyError is the error for a process on an old copy of its node's directory.
type copyError struct {
	err     *store.Error
	written uint64 // a date that is missing in the copy
}

func (c copyError) Error() string { return c.err.Error() }
func (c copyError) Unwrap() error { return c.err }

func oldCopy(node string, written uint64) copyError {
	return copyError{OldCopy(node, written), written}
}

// OldCopy returns the error for a node whose directory lacks a date that other nodes know.
func OldCopy(node string, date uint64) *store.Error {
	return &store.Error{
		Code: store.Denied, Op: "start", Node: node,
		Msg: fmt.Sprintf("the data directory is an old copy: other nodes know that %s wrote to its directory at %s, and that is missing here, so votes and acknowledged writes may be missing, too",
			node, time.UnixMilli(int64(date)).UTC().Format(time.RFC3339)),
		Try: fmt.Sprintf("start with the latest directory of %s. If that is lost, keep this one: kvctl doctor, with the other nodes as seeds, says whether they have the data and how to replace %[1]s", node),
	}
}

// expelCopy ends the endpoint, because a peer has refused its directory.
func (e *Endpoint) expelCopy(why copyError) {
	e.mu.Lock()
	e.lacks = why.written
	e.mu.Unlock()
	e.Expel(why.err)
}

// Lacks returns the date that the directory of this process lacks, if a peer has refused it as an old copy.
func (e *Endpoint) Lacks() (date uint64, refused bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lacks, e.lacks != 0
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
	// A process that started before the last one found its date is no old copy: the last one ran
	// on a copy of its directory. See duplicates.go.
	if who.lacks(last.Written) && who.Start > last.Follows {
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

// Prepare lets the process call Ask before Introduce, and answer others that do so. Of i it uses Cluster, Follows, Gaps
// and Resolve. Recall must have been called.
func (e *Endpoint) Prepare(i Introduction) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asker.cluster, e.asker.history = clusterNumber(i.Cluster), history{i.Follows, i.Gaps}
	e.resolve = i.Resolve
	if !wake.Closed(e.prepared) {
		close(e.prepared)
	}
}

// Ask contacts a node without being admitted by it. Before Introduce, a node that knows the directory to be
// an old copy expels the process, and no node records anything. Afterwards the node stores the date of SetDate.
// Earlier releases do neither.
func (e *Endpoint) Ask(ctx context.Context, node string) error {
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	e.mu.Lock()
	resolve := e.resolve
	e.mu.Unlock()
	address, _, ok := resolve(node)
	if !ok {
		return &store.Error{Code: store.Unavailable, Node: e.name, Msg: fmt.Sprintf("no address is known for node %q", node)}
	}
	_, err := e.world.ask(ctx, node, address)
	return err
}

// SetDate sets the last date that this process has written to its directory.
func (e *Endpoint) SetDate(date uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.asker.Start = date
}

// asking returns the presence that this process sends on a connection of the kind Asking. Its Start is the last
// date of the directory, or 0 before Introduce.
func (e *Endpoint) asking() presence {
	e.mu.Lock()
	defer e.mu.Unlock()
	p := e.asker
	p.Run, p.addr = e.own.Run, e.addr
	return p
}

// answerAsking returns a copyError for a process that is about to start on an old copy of its node's directory.
// Of a process that has started, it stores the date. askHistory asks the process.
func (e *Endpoint) answerAsking(node string, who presence, askHistory func() (history, error)) error {
	e.mu.Lock()
	last, met := e.runs[node]
	met = met && who.cluster != 0 && who.cluster == e.asker.cluster
	e.mu.Unlock()
	switch {
	case met && who.Run == last.Run:
		_ = e.Wrote(node, last.Start, who.Start) // a node whose disk fails must still say that it runs
	case met && who.Start == 0:
		h, err := askHistory()
		if err == nil && h.lacks(last.Written) {
			err = oldCopy(node, last.Written)
		}
		return err
	}
	return nil
}

// Wrote notes that a process has written a date to its node's directory, if it is the last one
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

// These questions are sent in place of a random number (see prove) to ask a process for its history. An
// earlier release that does not know a question returns it.
const (
	followsQuestion = "follows?" // the answer is history.follows
	gapsQuestion    = "gaps????" // the answer is the number of gaps, and both ends of each
)

// answer returns the answer to a question. Each number has eight bytes.
func (h history) answer(question string) []byte {
	switch question {
	case followsQuestion:
		return binary.BigEndian.AppendUint64(nil, h.follows)
	case gapsQuestion:
		b := binary.BigEndian.AppendUint64(nil, uint64(len(h.gaps)))
		b, _ = binary.Append(b, binary.BigEndian, h.gaps) // fails only for types without a fixed size
		return b
	}
	return []byte(question)
}

// readHistory reads the answers to both questions. An earlier release gives fewer, or returns the questions.
func readHistory(r io.Reader) (h history, err error) {
	number := func(question string) (uint64, error) {
		var answer [proofLen]byte
		if _, err := io.ReadFull(r, answer[:]); err != nil || string(answer[:]) == question {
			return 0, err
		}
		return binary.BigEndian.Uint64(answer[:]), nil
	}
	if h.follows, err = number(followsQuestion); err != nil {
		return h, err
	}
	count, err := number(gapsQuestion)
	if err != nil || count == 0 {
		return h, err
	}
	if count > MaxGaps {
		return h, fmt.Errorf("%w: %d gaps, the limit is %d", errPreface, count, MaxGaps)
	}
	h.gaps = make([]Gap, count)
	return h, binary.Read(r, binary.BigEndian, h.gaps)
}

// askHistory asks the caller of a connection for the history of its directory.
func askHistory(sock net.Conn) (history, error) {
	if _, err := sock.Write(slices.Concat([]byte{prove}, []byte(followsQuestion), []byte{prove}, []byte(gapsQuestion))); err != nil {
		return history{}, err
	}
	return readHistory(sock)
}

// history asks a process that was dialed for the history of its directory, over a separate connection.
func (s *sockets) history(ctx context.Context, node, address string, run uint64) (history, error) {
	ctx, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	sock, with, err := s.call(ctx, address, preface{from: s.cfg.Node, to: node, kind: Asking})
	if err != nil {
		return history{}, err
	}
	defer sock.Close()
	if with.Run != run {
		return history{}, errors.New("link: another process of the node answers now")
	}
	_ = sock.SetReadDeadline(time.Now().Add(greetTimeout))
	h, err := readHistory(sock)
	if errors.Is(err, io.EOF) { // an earlier release says no more
		err = nil
	}
	return h, err
}
