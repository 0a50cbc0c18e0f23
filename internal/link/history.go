package link

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// These questions follow the byte prove, and ask a process for its history.
const (
	followsQuestion = "follows?" // the answer is history.follows
	gapsQuestion    = "gaps????" // the answer is the number of gaps, and both ends of each
)

// answer returns the answer to a question. Each number has eight bytes. An unknown question, perhaps of a later
// release, is returned as it is.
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

// encodeWithHistory encodes the presence and the answers to both questions.
func (p presence) encodeWithHistory() []byte {
	return slices.Concat(p.encode(), p.answer(followsQuestion), p.answer(gapsQuestion))
}

// readRejecter decodes the result of encodeWithHistory. It returns the zero value if that is missing.
func readRejecter(r io.Reader) presence {
	p, err := readPresence(r)
	if err == nil {
		p.history, err = readHistory(r)
	}
	if err != nil {
		return presence{}
	}
	return p
}

// readHistory reads the answers to both questions.
func readHistory(r io.Reader) (history, error) {
	var head [2 * proofLen]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return history{}, err
	}
	h := history{follows: binary.BigEndian.Uint64(head[:])}
	count := binary.BigEndian.Uint64(head[proofLen:])
	if count == 0 {
		return h, nil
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
		return history{}, errors.New("link: another process now responds for the node")
	}
	_ = sock.SetReadDeadline(time.Now().Add(greetTimeout))
	return readHistory(sock)
}
