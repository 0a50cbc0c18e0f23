package ap

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

func (w *world) awaitRemaining(node string, e store.Entry) error {
	ctx, cancel := within(3 * time.Second)
	defer cancel()
	return w.at(node).AwaitRemaining(ctx, e)
}

func TestAwaitRemainingEndsWhenNoMemberHasTheWrite(t *testing.T) {
	run(t, 3, inMemory, func(w *world) {
		w.putAll("n1", "a", 1, store.WAll)
		w.cut([]string{"n1"}, []string{"n2", "n3"})
		seen := w.put("n1", "k", "v").Entry
		w.fails(w.awaitRemaining("n2", seen), store.SessionUnreachable)

		w.again("n1")
		w.heal(w.names, w.names)
		time.Sleep(3 * time.Second)

		if err := w.awaitRemaining("n2", seen); err != nil {
			t.Error(err)
		}
	})
}

func TestAwaitRemainingSkipsOnlyLostWrites(t *testing.T) {
	run(t, 3, Config{Durability: store.OS}, func(w *world) {
		c := &closed{world: w}
		w.put("n1", "k", "kept")
		time.Sleep(3 * time.Second)
		w.put("n2", "other", "v")
		lost := w.lose("n1", "k")
		c.close()
		c.learn(w.names...)
		w.cut([]string{"n3"}, []string{"n1", "n2"})
		later := w.put("n2", "other", "later").Entry
		both, err := token.Join(lost, later)
		if err != nil {
			t.Fatal(err)
		}

		if err := w.awaitRemaining("n3", lost); err != nil {
			t.Error(err)
		}
		w.fails(w.awaitRemaining("n3", both), store.SessionUnreachable)
	})
}
