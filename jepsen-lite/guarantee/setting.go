package guarantee

import (
	"cmp"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Setting is the mode of a keyspace, the consistency level of its reads, and the w of its writes.
type Setting struct {
	Mode  store.Mode
	Level store.Level
	Bound time.Duration // of the level bounded
	W     store.W       // only on ap
}

// Settings returns a setting for each level of a mode, none before a weaker one.
func Settings(mode store.Mode, bound time.Duration) []Setting {
	var all []Setting
	for level := store.Eventual; level <= store.Strong; level++ {
		s := Setting{Mode: mode, Level: level}.WithDefaults()
		if level == store.Bounded {
			s.Bound = bound
		}
		if s.Check() == nil {
			all = append(all, s)
		}
	}
	return all
}

// WithDefaults fills in the zero fields. The default mode is cp, or ap if W is set. Quorum reads on ap get
// writes with w=majority, because they guarantee nothing about other writes.
func (s Setting) WithDefaults() Setting {
	if s.W != store.WDefault {
		s.Mode = cmp.Or(s.Mode, store.AP)
	}
	s.Mode = cmp.Or(s.Mode, store.CP)
	s.Level = s.Level.Or(s.Mode)
	if s.Mode == store.AP && s.Level == store.Quorum {
		s.W = cmp.Or(s.W, store.WMajority)
	}
	return s
}

// Check returns Invalid if the mode does not have the level or the w.
func (s Setting) Check() error {
	switch {
	case s.Mode == store.AP && s.Level == store.Strong:
		return &store.Error{Code: store.Invalid, Msg: "an ap keyspace has no strong reads", Try: "--mode cp, or --level quorum"}
	case s.Mode == store.CP && s.W != store.WDefault:
		return &store.Error{Code: store.Invalid, Msg: "only ap writes have a w: a cp write always needs a majority", Try: "--mode ap, or the same without --w"}
	}
	return nil
}

// Guarantees reports whether reads in a session satisfy the claim, as docs/guarantees.md promises. Below the
// level strong, Sequential also needs a keyspace of one group.
func (s Setting) Guarantees(c Claim) bool {
	allowed, aboutStaleness := c.Bound()
	switch s.Level.Or(s.Mode) {
	case store.Strong:
		return s.Mode == store.CP
	case store.Quorum:
		// On ap, one read may show a write in progress that the next one misses.
		return s.Mode == store.CP || s.W >= store.WMajority && (aboutStaleness || c == ReadYourWrites)
	case store.Causal:
		return !aboutStaleness && c != Linearizable && (c != Sequential || s.Mode == store.CP)
	case store.ReadYourWrites:
		return c == ReadYourWrites
	case store.Monotonic:
		return c == MonotonicReads
	case store.Bounded:
		return aboutStaleness && s.Bound <= allowed
	}
	return false
}

// LevelName returns the level with its bound, as a read names it.
func (s Setting) LevelName() string {
	if s.Level == store.Bounded {
		return string(Bounded(s.Bound))
	}
	return s.Level.String()
}

// String returns a name such as "cp strong" or "ap quorum w=majority".
func (s Setting) String() string {
	if s.W == store.WDefault {
		return fmt.Sprintf("%s %s", s.Mode, s.LevelName())
	}
	return fmt.Sprintf("%s %s w=%s", s.Mode, s.LevelName(), s.W)
}
