package nodeflags

import (
	"math"
	"runtime/debug"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
)

// maxDefaultMemory limits the default of --memory. A node with more gains little, because the operating
// system caches its files too.
const maxDefaultMemory = 2 << 30

// hostMemory holds the limits on the memory of this process, in bytes. A limit that is absent or unknown is
// math.MaxInt64.
type hostMemory struct {
	machine   int64
	container int64 // of its cgroup
	runtime   int64 // GOMEMLIMIT
}

func readHostMemory() hostMemory {
	read := func(from memlimit.Provider) int64 {
		limit, err := from()
		if err != nil {
			return math.MaxInt64
		}
		return int64(min(limit, math.MaxInt64))
	}
	return hostMemory{machine: read(memlimit.FromSystem), container: read(memlimit.FromCgroup), runtime: debug.SetMemoryLimit(-1)}
}

// defaultMemory returns the default of --memory, in whole MiB. A machine is often shared, also by the nodes
// of a local cluster. A container is not, but its limit includes the cache of its files.
func (h hostMemory) defaultMemory() int64 {
	return max(min(h.machine/4, h.container/2, h.runtime, maxDefaultMemory)>>20<<20, node.MinMemory)
}

// warnIfExceeded logs a warning if the node may take more memory than there is.
func (h hostMemory) warnIfExceeded(cfg node.Config) {
	if available := min(h.machine, h.container); cfg.Memory > available {
		cfg.Logger.Warn("--memory is more than the machine or the container has, so the node may be killed under load",
			"node", cfg.Node, "memory", format.Size(cfg.Memory), "available", format.Size(available>>20<<20))
	}
}
