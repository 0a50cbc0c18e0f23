package link

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// An endpoint is strict once its node has prepared cluster version 7. It then exchanges nothing with nodes of
// older releases, which would misread the logs. DESIGN.md describes the handshake.

// An acceptor asks one of these questions if the caller is not strict. Older releases return the question, and
// ask neither.
const (
	releaseQuestion = "release?" // from an acceptor that is not strict
	strictQuestion  = "strict??" // from a strict acceptor
	releaseAnswer   = "current!"
)

var errOlderRelease = errors.New("link: the node runs an older release")

// SetStrict makes the endpoint refuse nodes of older releases, and resets its connections with them. The caller
// must have recorded on disk that its next process is strict, too.
func (e *Endpoint) SetStrict() {
	var older []ownedConn
	e.mu.Lock()
	if !e.isStrict() {
		close(e.strict)
	}
	for c, with := range e.open {
		if with.older {
			older = append(older, c)
		}
	}
	e.mu.Unlock()
	for _, c := range older {
		c.shutDown(true)
	}
}

func (e *Endpoint) isStrict() bool { return wake.Closed(e.strict) }

// StrictPeer returns a channel that is closed when this endpoint has met a strict member of its cluster. New
// connections with such members wait for SetStrict.
func (e *Endpoint) StrictPeer() <-chan struct{} { return e.strictPeer }

// noteStrict reports whether a process is a strict member of the cluster, and then closes StrictPeer. A dead node
// may have raised its old directory alone, so it must not end the downgrade of the others.
func (s *sockets) noteStrict(name string, who presence) bool {
	e := s.endpoint
	if !who.strict || !e.isPeer(name, who) || (s.cfg.Expelled != nil && s.cfg.Expelled(name)) {
		return false
	}
	if s.cfg.MayBeDead != nil && s.cfg.MayBeDead(name) {
		return true
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if !wake.Closed(e.strictPeer) {
		close(e.strictPeer)
	}
	return true
}

// awaitStrict returns once this endpoint is strict, if the process at the other end is a strict member of its
// cluster. Otherwise this node could pass that peer's log entries on to an older release.
func (s *sockets) awaitStrict(ctx context.Context, name string, with presence) error {
	if s.endpoint.isStrict() || !s.noteStrict(name, with) {
		return nil
	}
	select {
	case <-s.endpoint.strict:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// checkRelease finds out whether a caller runs an older release, and returns its presence with the result.
// A strict endpoint returns an error for such a caller, unless it will be refused for its cluster.
func (s *sockets) checkRelease(sock net.Conn, p preface, who presence) (presence, error) {
	e := s.endpoint
	strict := e.isStrict()
	question := releaseQuestion
	switch {
	case p.strict:
		who.strict = true
		return who, nil
	case strict:
		question = strictQuestion
	case p.kind == Asking && who.cluster != 0: // in Accepts, nodes of 0.9.0 take any question for a check of their directory
		return who, nil
	}
	if _, err := sock.Write(append([]byte{prove}, question...)); err != nil {
		return who, err
	}
	var answer [proofLen]byte
	if _, err := io.ReadFull(sock, answer[:]); err != nil {
		return who, err
	}
	who.older = string(answer[:]) != releaseAnswer
	switch {
	case !who.older || !strict:
		return who, nil
	case who.cluster == 0:
		return who, errOlderRelease
	case who.cluster == e.asking().cluster:
		return who, e.refuse(Outsider{Node: p.from, Addr: who.addr, Called: true, Older: true}, who.Run)
	}
	return who, nil
}

// RunsOlder reports whether a process of an older release responds for a node at an address, unless it belongs to
// another cluster. That process records nothing of the question. The endpoint must not be strict.
func (e *Endpoint) RunsOlder(ctx context.Context, node, address string) bool {
	ctx, cancel := e.life.join(ctx)
	defer cancel()
	with, err := e.world.ask(ctx, node, address, e.presence().Run)
	return err == nil && with.older && (with.cluster == 0 || with.cluster == e.asking().cluster)
}
