package link

import "time"

const (
	// fullRate is the bytes per second for which the buffers of a link without a limit suffice: 1 Gbit/s.
	fullRate = 125_000_000
	// mostInFlight limits the bytes on their way in one direction. A round trip then carries twice as many, which is the
	// largest send buffer of TCP on Linux by default.
	mostInFlight = 2 << 20
)

// capacity returns how many bytes the pipe holds before its writer waits. Like the buffers of TCP, it grows with the
// product of the link's rate and delay.
func (p *pipe) capacity(v Verdict) int {
	if !p.late || v.Action != Pass {
		return window
	}
	rate := v.rate()
	if rate == 0 {
		rate = fullRate
	}
	inFlight := float64(rate) * float64(p.line.latency+v.Delay) / float64(time.Second)
	return int(max(window, min(inFlight, mostInFlight)))
}
