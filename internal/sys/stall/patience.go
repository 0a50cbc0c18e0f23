package stall

import "time"

// MaxPatience is the longest silence that earlier pauses can justify.
const MaxPatience = 30 * time.Second

// Patience is a limit on silence that grows with the pauses that a transfer has survived. A connection with a small
// share of a congested link advances in bursts, because TCP backs off after losses and TLS delivers whole records.
type Patience struct {
	// Least is the limit for a transfer without pauses.
	Least time.Duration

	last    time.Time
	longest time.Duration
}

// Next must be called when the transfer begins, and whenever it has advanced. It returns how long to wait for
// further progress.
func (p *Patience) Next() time.Duration {
	now := time.Now()
	if !p.last.IsZero() {
		p.longest = max(p.longest, now.Sub(p.last))
	}
	p.last = now
	return max(p.Least, min(p.Least+4*p.longest, MaxPatience))
}
