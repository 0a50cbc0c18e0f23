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

func (g *Gate) instantOf(t time.Time) instant { return epoch.Add(t.Sub(g.created)) }

// advanceTo returns the time for the next event of the queue. Callers read the clock before they get the lock, so t may
// be before the last event, and the queue's time must not run backward. mu must be held.
func (g *Gate) advanceTo(t time.Time) instant {
	g.latest = max(g.latest, g.instantOf(t))
	return g.latest
}

// now is advanceTo for the current time.
func (g *Gate) now() instant { return g.advanceTo(time.Now()) }
