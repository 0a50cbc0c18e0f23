package sequence

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// A group keeps the answers of all numbers from the lowest open one on, and refuses
// more than a window of them. One slow write must not let the others run into that.
func TestNumbersDoNotRunAheadOfTheLowestOpenByMoreThanTheWindow(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		n := New()
		open := func(context.Context) (uint64, error) { return 7, nil }
		_, endSlow, err := n.Begin(t.Context(), open)
		if err != nil {
			t.Fatal(err)
		}
		for i := range window - 1 {
			r, end, err := n.Begin(t.Context(), open)
			if err != nil || r.Number-r.Lowest >= window {
				t.Fatalf("write %d: %+v, %v", i, r, err)
			}
			end(nil)
		}
		got := make(chan store.Request)
		go func() {
			r, end, err := n.Begin(t.Context(), open)
			if err != nil {
				t.Error(err)
			} else {
				end(nil)
			}
			got <- r
		}()
		synctest.Wait()
		select {
		case r := <-got:
			t.Fatalf("%+v while number 1 is open", r)
		default:
		}
		endSlow(nil)
		if r := <-got; r.Number != window+1 || r.Lowest != window+1 {
			t.Errorf("%+v after the slow write ended", r)
		}
	})
}
