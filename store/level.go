package store

import (
	"fmt"
	"strings"
	"time"
)

// Level is the consistency that a read asks for. Levels are partially ordered: strong implies all
// others, causal implies read-your-writes and monotonic, and every level implies eventual. Other
// pairs cannot be compared. The constants and LevelNames have an order in which no level precedes a
// weaker one.
//
//	eventual          some past state, causally closed within its group
//	bounded           every write acknowledged more than a bound before the read began
//	monotonic         never older than what the session has read
//	read-your-writes  the session's own acknowledged writes are visible
//	causal            every write the session made or read, and what those depended on
//	quorum            the freshest that a majority has; on cp it is served as strong
//	strong            linearizable; cp keyspaces only
//
// The session guarantees are those of Terry et al., "Session Guarantees for
// Weakly Consistent Replicated Data", PDIS 1994.
type Level uint8

// LevelDefault is the default of the keyspace's mode.
const (
	LevelDefault Level = iota
	Eventual
	Bounded
	Monotonic
	ReadYourWrites
	Causal
	Quorum
	Strong
)

var levelNames = names[Level]{
	LevelDefault:   "default",
	Eventual:       "eventual",
	Bounded:        "bounded",
	Monotonic:      "monotonic",
	ReadYourWrites: "read-your-writes",
	Causal:         "causal",
	Quorum:         "quorum",
	Strong:         "strong",
}

// LevelNames lists the names of the levels, none before a weaker one.
var LevelNames = []string{"eventual", "bounded", "monotonic", "read-your-writes", "causal", "quorum", "strong"}

func (l Level) String() string { return levelNames.format(l, "level") }

// ParseLevel parses the name of a level. It also accepts linearizable for strong, and monotonic-reads for
// monotonic. The empty string is the default level; an unknown name is Invalid.
func ParseLevel(name string) (Level, error) {
	switch name {
	case "":
		return LevelDefault, nil
	case "strong", "linearizable":
		return Strong, nil
	case "monotonic-reads":
		return Monotonic, nil
	}
	if level, ok := levelNames.parse(name); ok {
		return level, nil
	}
	return 0, &Error{Code: Invalid, Msg: fmt.Sprintf("level %q is not known", clip(name)), Try: "one of " + strings.Join(LevelNames, ", ")}
}

// ParseLevelBound parses a level with its bound, such as bounded:2s.
func ParseLevelBound(text string) (Level, time.Duration, error) {
	name, rest, bounded := strings.Cut(text, ":")
	level, err := ParseLevel(name)
	if err != nil {
		return 0, 0, err
	}
	if bounded && level != Bounded {
		return 0, 0, &Error{Code: Invalid, Msg: fmt.Sprintf("level %q: only bounded takes a duration", clip(text)), Try: level.String() + ", or bounded:2s"}
	}
	if level != Bounded {
		return level, 0, nil
	}
	bound, err := time.ParseDuration(rest)
	if err != nil || bound <= 0 {
		return 0, 0, &Error{Code: Invalid, Msg: fmt.Sprintf("level %q needs a duration above zero, such as bounded:2s", clip(text)), Try: "bounded:2s"}
	}
	return level, bound, nil
}

// Or returns the level, or the default of mode m: strong on cp, causal on ap.
func (l Level) Or(m Mode) Level {
	switch {
	case l != LevelDefault:
		return l
	case m == CP:
		return Strong
	default:
		return Causal
	}
}

// PACELC returns the class of reads at the level in a keyspace of mode m (Abadi, IEEE Computer
// 45(2), 2012): what they keep during a partition, and otherwise. Writes to a cp keyspace are PC/EC,
// so with EL reads it is PC/EL as a system. "Sticky" reads are available to sessions that stay with
// their replica.
func (l Level) PACELC(m Mode) string {
	switch {
	case l == Bounded:
		return "PC after d/EL"
	case m == AP && l == Quorum:
		return "PC/EC if w=majority, but not linearizable"
	case m == CP && l.Or(m) == Strong, l == Quorum:
		return "PC/EC"
	case l == Eventual:
		return "PA/EL"
	default:
		return "PA (sticky)/EL"
	}
}
