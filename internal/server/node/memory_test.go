package node

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol"
)

const mib = 1 << 20

func TestMemoryIsDividedAmongTheParts(t *testing.T) {
	for memory, want := range map[int64]shares{
		0:          {},
		MinMemory:  {cache: 16 * mib, memTable: 2 * mib, recent: 8 * mib, logs: 8 * mib, windows: 2 * mib, writes: 8 * mib, buffers: 16 * mib, calls: 2048},
		256 * mib:  {cache: 48 * mib, memTable: 6 * mib, recent: 24 * mib, logs: 24 * mib, windows: 6 * mib, writes: 24 * mib, buffers: 48 * mib, calls: 4096},
		1024 * mib: {cache: 240 * mib, memTable: 30 * mib, recent: 120 * mib, logs: 120 * mib, windows: 30 * mib, writes: 120 * mib, buffers: 240 * mib, calls: 16384},
		8192 * mib: {cache: 2032 * mib, memTable: 64 * mib, recent: 1016 * mib, logs: 1016 * mib, windows: 254 * mib, writes: 1016 * mib, buffers: 512 * mib, calls: 32768},
	} {
		if got := divide(memory); got != want {
			t.Errorf("%d MiB: got %+v, want %+v", memory/mib, got, want)
		}
	}
}

func TestSmallestNodeTakesTheLargestMessage(t *testing.T) {
	if s := divide(MinMemory); min(s.writes, s.buffers) < protocol.MaxMessage {
		t.Errorf("the shares are %+v", s)
	}
}

func TestSingleSizesWinOverMemory(t *testing.T) {
	c := Config{Memory: 256 * mib}.withDefaults()
	if c.Storage.Cache != 48*mib || c.Storage.MemTable != 6*mib || c.Network.Buffers != 48*mib || c.Limits.WriteBytes != 24*mib {
		t.Errorf("without single sizes: %+v", c)
	}
	c.Storage.Cache, c.Storage.MemTable, c.Network.Buffers, c.Limits.WriteBytes = 1, 2, 3, 4
	if c = c.withDefaults(); c.Storage.Cache != 1 || c.Storage.MemTable != 2 || c.Network.Buffers != 3 || c.Limits.WriteBytes != 4 {
		t.Errorf("with single sizes: %+v", c)
	}
}

func TestHeapLimitLeavesRoomForWhatPebbleAllocatesWithCgo(t *testing.T) {
	c := Config{Memory: 1024 * mib}
	if without, with := c.heapLimit(false), c.heapLimit(true); without != 952*mib || with != 577*mib {
		t.Errorf("the limit is %d MiB without cgo, and %d MiB with it", without/mib, with/mib)
	}
}
