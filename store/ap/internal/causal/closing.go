package causal

import "slices"

// Report is the answer of one member to the question which actors have ended.
type Report struct {
	Node  string
	Epoch uint64   // number of the placement that the member has confirmed
	Actor Actor    // the member's current actor
	Holds *History // all writes that the member holds durably
	// Hears has the current actor of each other member whose log this member receives. No more
	// writes can arrive from earlier lives of those members.
	Hears map[string]Actor
	Known uint64 // number of the newest closure that the member has learned
}

// Ended returns the actors that have ended, each with the number of its last write. It needs the
// reports of all members of the placement, and returns nil if one is missing or does not match the
// others. The actors must have been known before the first member was asked, because an actor that
// started after its member's report is still running.
//
// The reports may be from different moments. Proof: suppose that after its report, some member
// receives a write of an ended actor that no report includes, and that it is the first member to do
// so. The write does not come from the actor, because no member runs as it any more. It does not
// come from a node outside the placement, because all members have confirmed the placement. So
// another member has sent it. That member did not send it in the life of its report or a later one,
// because then it would have received the write first. Nor did it send it in an earlier life,
// because nothing more arrives from those.
func Ended(actors []Actor, members []string, placement uint64, reports []Report) Vector {
	if !Complete(members, placement, reports) {
		return nil
	}
	return Agreed(actors, slices.DeleteFunc(slices.Clone(reports), func(r Report) bool { return !slices.Contains(members, r.Node) }))
}

// Complete reports whether all members have reported under the placement, and receive only from each other's current
// actors. Then each write that any of them will ever hold is in a report, or is made after the report of its member.
func Complete(members []string, placement uint64, reports []Report) bool {
	by := make(map[string]Report, len(reports))
	for _, r := range reports {
		by[r.Node] = r
	}
	for _, node := range members {
		r, reported := by[node]
		if !reported || r.Epoch != placement {
			return false
		}
		for _, other := range members {
			if other != node && r.Hears[other] != by[other].Actor {
				return false
			}
		}
	}
	return true
}

// Agreed returns the actors that no reporter runs as, and of which all hold the same number of writes.
func Agreed(actors []Actor, reports []Report) Vector {
	ends := Vector{}
	for _, a := range actors {
		n := reports[0].Holds.Get(a)
		if !slices.ContainsFunc(reports, func(r Report) bool { return r.Actor == a || r.Holds.Get(a) != n }) {
			ends[a] = n
		}
	}
	return ends
}

// Stable sums up reports that are Complete. Once a replica covers Any, each further write that it applies was made
// with knowledge of All. This is causal stability (Baquero, Almeida and Shoker, "Making Operation-Based CRDTs
// Operation-Based", DAIS 2014).
type Stable struct {
	All, Any *History // the writes that all members hold, and those that any of them holds
	known    uint64   // the newest closure of every member, or 0 if they differ
}

// StableOf sums up at least one report.
func StableOf(reports []Report) Stable {
	s := Stable{reports[0].Holds.Clone(), reports[0].Holds.Clone(), reports[0].Known}
	for _, r := range reports[1:] {
		s.All.Meet(r.Holds)
		s.Any.Join(r.Holds)
		if r.Known != s.known {
			s.known = 0
		}
	}
	return s
}

// AllowsFold reports whether a replica that covers Any may fold the actors of a list, until it learns another closure.
// All members have then stopped using earlier lists, and the replica has applied those folds.
func (s Stable) AllowsFold(list *Closures) bool {
	return s.known == list.Number() && s.All.Covers(&History{base: list})
}
