package ap

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestValueThatStaysIsReadBack(t *testing.T) {
	run(t, 2, Config{Policy: store.Siblings}, func(w *world) {
		w.put("n1", "key", "one")
		time.Sleep(time.Second)
		w.converged()
		w.write("n1", store.Command{Op: store.Put, Key: "key", Value: []byte("two"), Blind: true})
		time.Sleep(time.Second)
		w.converged()
		for _, node := range []string{"n1", "n2"} {
			got := w.get(node, "key")
			if slices.Sort(got); !slices.Equal(got, []string{"one", "two"}) {
				t.Errorf("%s shows %q", node, got)
			}
		}
	})
}
