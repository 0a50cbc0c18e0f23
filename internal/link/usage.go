package link

import "sync/atomic"

// Usage counts the dials and bytes on links of a [Network].
type Usage struct {
	Dials uint64 // including refused ones
	Bytes uint64 // of streams and packets
}

// Usage returns the sum for the links that match. Clients outside the cluster have the name [Client].
func (n *Network) Usage(match func(from, to string, kind Kind) bool) (sum Usage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for r, u := range n.usage {
		if match(r.from, r.to, r.kind) {
			sum.Dials += u.dials.Load()
			sum.Bytes += u.bytes.Load()
		}
	}
	return sum
}

// usage counts the Usage of one route.
type usage struct{ dials, bytes atomic.Uint64 }

func (n *Network) usageOf(r route) *usage {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.usage[r] == nil {
		n.usage[r] = new(usage)
	}
	return n.usage[r]
}

// addBytes does nothing if u is nil.
func (u *usage) addBytes(n int) {
	if u != nil {
		u.bytes.Add(uint64(n))
	}
}
