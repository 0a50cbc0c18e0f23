package meter

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
)

func TestResponseWithoutRoomDoesNotWaitForItsConnection(t *testing.T) {
	const limit = 16 << 20
	account := budget.New(limit, time.Second).Open(nil)
	call := &Call{Conn: &Conn{Account: account, memory: budget.Balance{Account: account}}}
	call.Conn.mu.Lock()
	account.Claim(2*limit, func() bool {
		if call.TrySend(1 << 20) {
			t.Error("the response was accepted, although other results wait for all memory")
		}
		return false
	})
	call.Conn.mu.Unlock()
	if !call.TrySend(1 << 20) {
		t.Error("the response was rejected, although there is room")
	}
}
