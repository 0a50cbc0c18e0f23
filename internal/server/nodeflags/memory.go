package nodeflags

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/dialkv/dialkv/internal/server/node"
)

// size is a flag for a number of bytes. Its zero value is the empty text, and stands for the default.
type size int64

// sizeUnits are the first letters of the units. All units are powers of 1024, as they are for Docker and
// systemd.
const sizeUnits = "KMGT"

var sizeSyntax = regexp.MustCompile(`^(\d+(?:\.\d+)?) *(?:([` + sizeUnits + `])I?)?B?$`)

func (*size) Type() string { return "size" }

// Set accepts sizes such as 512m, 1Gi, 1 GB and 1.5GiB. A number without a unit counts bytes.
func (s *size) Set(text string) error {
	if text == "" {
		*s = 0
		return nil
	}
	parts := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if parts == nil {
		return errors.New("a size is a number and a unit, such as 512MiB or 1.5GiB")
	}
	bytes, err := strconv.ParseFloat(parts[1], 64)
	if unit := parts[2]; unit != "" {
		bytes = math.Ldexp(bytes, 10*(1+strings.Index(sizeUnits, unit)))
	}
	if err != nil || bytes >= 1<<50 {
		return errors.New("a size must be below 1024TiB")
	}
	*s = size(math.Ceil(bytes))
	return nil
}

// String returns the size exactly, in the largest unit that divides it.
func (s size) String() string {
	if s == 0 {
		return ""
	}
	n, unit := int64(s), "B"
	for i := 0; i < len(sizeUnits) && n%1024 == 0; i++ {
		n, unit = n/1024, sizeUnits[i:i+1]+"iB"
	}
	return fmt.Sprint(n, unit)
}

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
			"node", cfg.Node, "memory", size(cfg.Memory), "available", size(available>>20<<20))
	}
}
