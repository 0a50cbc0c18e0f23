package jepsen

import (
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

func TestQueueStoresNoMoreEventsThanItsOperationsExplain(t *testing.T) {
	text := serial("0 ok enqueue 1; 0 ok drain nil -> [" + strings.Repeat("1 ", 1000) + "]")
	h := mustRead(t, text)
	if q := newQueue([]*operation{&h.ops[0], &h.ops[1]}); len(q.events) > 20 {
		t.Errorf("got %d events", len(q.events))
	}
	expectVerdicts(t, []verdictCase{{"a long drain", text, Options{}, check.Fail, "more often"}})
}

func TestCounterRecomputesSumsOnlyUntilTheTimeout(t *testing.T) {
	const first = "0 ok add 1; 1 ok read nil -> 1"
	expired := Options{Timeout: -time.Second}
	expectVerdicts(t, []verdictCase{
		{"the same adds", serial(first + "; 3 ok read nil -> 1"), expired, check.Pass, ""},
		{"other adds", serial(first + "; 2 info add 1; 3 ok read nil -> 1"), expired, check.Unknown, "timeout"},
	})
}

func TestOperationOnTooManyRegistersIsRefused(t *testing.T) {
	h := mustRead(t, serial("0 ok write ["+strings.Repeat("[:w x 1]", maxAccesses+1)+"]"))
	if _, err := h.Check(Options{}); err == nil || !strings.Contains(err.Error(), "more than 10000") {
		t.Errorf("got %v", err)
	}
}
