package node

// MinMemory is the smallest Config.Memory.
const MinMemory = 128 << 20

const (
	// programBytes is resident but unknown to Go's runtime: the code and the constants of the program.
	programBytes = 40 << 20
	// fixedBytes is what a node takes before it caches anything.
	fixedBytes = programBytes + 24<<20
	// maxMemTable limits the memtables. Larger ones make compactions rarer, but take more disk for
	// write-ahead logs, and more time at a start.
	maxMemTable = 64 << 20
)

// shares are the sizes, in bytes, of the parts of a node that grow with its load or its groups.
type shares struct {
	cache    int64 // the engine's block cache, which holds the filters and indexes that every search reads
	memTable int64 // one memtable; the row cache has half of that
	recent   int64 // the indexes and caches of keys, of all groups together
	logs     int64 // the logs of all groups with durability memory
	windows  int64 // by which the windows of all ap streams grow on long links
	writes   int64 // large writes in progress, and so the queues of all groups together
	buffers  int64 // requests that arrive, and unread responses
	calls    int   // the number of open gRPC calls, of which each has a goroutine
}

// divide returns the shares of so many bytes of memory, or zeros for 0.
//
// Under any load the caches fill up. They take nearly half: the engine adds two memtables to its block
// cache, and takes further ones out of it. Writes, which are held encoded and decoded, and buffers take a
// quarter each, but only under overload. Logs take an eighth, but only for keyspaces in memory, and windows a little,
// but only on long links. The rest is for garbage, which is collected less often the more room it has.
func divide(memory int64) shares {
	rest := max(memory-fixedBytes, 0)
	return shares{
		cache:    rest / 4,
		memTable: min(rest/32, maxMemTable),
		recent:   rest / 8,
		logs:     rest / 8,
		windows:  rest / 32,
		writes:   rest / 8,
		buffers:  min(rest/4, defaultBuffers),
		calls:    int(min(memory/(64<<10), defaultCalls)),
	}
}

// HeapLimit returns the soft memory limit for Go's runtime with which a process that runs only this node
// stays within Memory, which must be set.
func (c Config) HeapLimit() int64 { return c.heapLimit(cgoEnabled) }

func (c Config) heapLimit(cgo bool) int64 {
	limit := c.Memory - programBytes - c.Memory/32 // the runtime exceeds its limit for moments
	if cgo {
		// Pebble then gets its block cache and its memtables from malloc, which wastes some memory.
		s := c.withDefaults().Storage
		limit -= (s.Cache + 2*int64(s.MemTable)) / 4 * 5
	}
	return limit
}
