package admission

import "time"

// instant is a time on the clock of a gate. Each call compares dozens of times, which takes a number one instruction and
// a time.Time many. The zero value is long ago.
type instant int64

// epoch is the instant at which a gate is created.
const epoch = instant(10 * noTimeout)

func (t instant) Add(d time.Duration) instant { return t + instant(d) }
func (t instant) Sub(u instant) time.Duration { return time.Duration(t - u) }
func (t instant) After(u instant) bool        { return t > u }

func (g *Gate) now() instant                  { return epoch.Add(time.Since(g.created)) }
func (g *Gate) instantOf(t time.Time) instant { return epoch.Add(t.Sub(g.created)) }
