package stall

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestPatienceGrowsWithTheLongestPause(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := Patience{Least: 2 * time.Second}
		for _, step := range []struct{ pause, want time.Duration }{{60, 2}, {0, 2}, {1, 6}, {0, 6}, {5, 22}, {20, 30}} {
			time.Sleep(step.pause * time.Second)
			if got := p.Next(); got != step.want*time.Second {
				t.Errorf("after a pause of %d s: %v, want %d s", step.pause, got, step.want)
			}
		}
	})
}
