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
		n := New(func(context.Context) (uint64, error) { return 7, nil })
		slow, _, err := n.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range Window - 1 {
			r, _, err := n.Next(t.Context())
			if err != nil || r.Number-r.Lowest >= Window {
				t.Fatalf("write %d: %+v, %v", i, r, err)
			}
			r.Release(nil)
		}
		got := make(chan store.Request)
		go func() {
			r, _, err := n.Next(t.Context())
			if err != nil {
				t.Error(err)
			} else {
				r.Release(nil)
			}
			got <- r.Request
		}()
		synctest.Wait()
		select {
		case r := <-got:
			t.Fatalf("%+v while number 1 is open", r)
		default:
		}
		slow.Release(nil)
		if r := <-got; r.Number != Window+1 || r.Lowest != Window+1 {
			t.Errorf("%+v after the slow write ended", r)
		}
	})
}
