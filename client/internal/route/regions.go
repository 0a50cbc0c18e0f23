package route

import "time"

// regionGap is the least difference between the round trips to nodes in different regions.
const regionGap = 15 * time.Millisecond

// SpansRegions reports whether the measured round trips show that the nodes are in several regions.
func (r *Router) SpansRegions() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var shortest, longest time.Duration
	for _, p := range r.nodes {
		if p.roundTrip > 0 && (shortest == 0 || p.roundTrip < shortest) {
			shortest = p.roundTrip
		}
		longest = max(longest, p.roundTrip)
	}
	return longest-shortest >= regionGap
}
