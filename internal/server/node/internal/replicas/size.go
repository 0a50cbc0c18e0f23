package replicas

import "github.com/dialkv/dialkv/store"

// Size returns the bytes of the keys and values in the node's replica of a group. It returns false if the replica
// is not open, or is still joining its group.
func (h *Host) Size(id store.GroupID) (uint64, bool) {
	if g := h.get(id); g != nil && g.guard.isComplete() {
		if r, open := g.replica(); open {
			return r.Size(), true
		}
	}
	return 0, false
}

// SizeInMemory returns the bytes of the keys and values in all replicas with durability memory.
func (h *Host) SizeInMemory() (bytes uint64) {
	for _, g := range h.list() {
		if r, open := g.replica(); open && g.keyspace.Durability == store.Memory {
			bytes += r.Size()
		}
	}
	return bytes
}
