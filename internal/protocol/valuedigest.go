package protocol

import (
	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/store"
)

// DigestOfValues returns a hash of the values and fields that a get has returned. Nodes and clients compare it, so it
// must not change between releases.
func DigestOfValues(items []store.Item) (digest uint64) {
	for _, item := range items {
		for _, value := range item.Values {
			digest = 31*digest + xxhash.Sum64(value)
		}
		for _, field := range item.Fields {
			digest = 31*digest + xxhash.Sum64String(field)
		}
	}
	return digest
}
