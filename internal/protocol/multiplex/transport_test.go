package multiplex

import (
	"bytes"
	"net"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// memory is a connection whose writes are kept, and read again.
type memory struct {
	net.Conn
	bytes.Buffer
	writes int
}

func (m *memory) Close() error               { return nil }
func (m *memory) Read(b []byte) (int, error) { return m.Buffer.Read(b) }
func (m *memory) Write(b []byte) (int, error) {
	m.writes++
	return m.Buffer.Write(b)
}

func TestFramesOfABatchShareAWriteAndAReceipt(t *testing.T) {
	conn := new(memory)
	var batch protocol.Batch
	for id := range uint64(3) {
		s, err := protocol.SealCallAnswer(&kvpb.CallResponse{Payload: []byte{byte(id)}})
		if err != nil {
			t.Fatal(err)
		}
		s.ID = id
		batch = append(batch, s)
	}
	calls := Calls(conn)
	if err := calls.Send(batch); err != nil || conn.writes != 1 {
		t.Errorf("%d writes, %v", conn.writes, err)
	}
	var in protocol.Frames
	if err := calls.Receive(&in); err != nil || len(in.List) != 3 {
		t.Fatalf("%d frames, %v", len(in.List), err)
	}
	for i, f := range in.List {
		answer := new(kvpb.CallResponse)
		if err := f.Open(answer); err != nil || f.ID != uint64(i) || answer.GetPayload()[0] != byte(i) {
			t.Errorf("frame %d: %+v, %v", i, answer, err)
		}
	}
}
