package setup

import (
	"errors"
	"fmt"
	"io"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// planJSON explains a migration before it begins.
type planJSON struct {
	From    layout      `json:"from"`
	To      layout      `json:"to"`
	Size    uint64      `json:"size_bytes"`
	Effects []string    `json:"effects"`
	Space   []spaceJSON `json:"space,omitempty"`
}

type spaceJSON struct {
	Node      string  `json:"node"`
	Needed    uint64  `json:"needed_bytes"`
	Available *uint64 `json:"available_bytes,omitempty"`
}

type layout struct {
	Mode   string `json:"mode"`
	Groups int    `json:"groups"`
}

func layoutOf(k shard.Keyspace) layout { return layout{k.Mode.String(), int(k.Groups)} }

func (l layout) String() string { return l.Mode + " with " + format.Count(l.Groups, "group") }

func planOf(p *kvpb.MigrationPlan) (*planJSON, error) {
	from, badFrom := protocol.FromKeyspace(p.From)
	to, badTo := protocol.FromKeyspace(p.To)
	plan := &planJSON{From: layoutOf(from), To: layoutOf(to), Size: p.SizeBytes, Effects: effects(from, to)}
	for _, s := range p.Space {
		plan.Space = append(plan.Space, spaceJSON{s.Node, s.NeededBytes, s.AvailableBytes})
	}
	return plan, errors.Join(badFrom, badTo)
}

// effects lists what applications lose or notice in a migration.
func effects(from, to shard.Keyspace) (list []string) {
	add := func(applies bool, texts ...string) {
		if applies {
			list = append(list, texts...)
		}
	}
	wasCP, isCP := from.Mode == store.CP, to.Mode == store.CP
	toAP, toCP := wasCP && !isCP, !wasCP && isCP
	regrouped := to.Groups > 1 && to.Groups != from.Groups

	add(regrouped && isCP, "Transactions, leases, fenced writes and Redis scripts fail across groups. Only keys with the same {tag} are sure to share a group.")
	add(regrouped && from.Groups == 1, "A scan no longer shows one instant, and a watch has no order across groups, unless the prefix has a {tag}.")
	add(to.Groups != from.Groups, "Programs that scan or watch group by group, such as plain gRPC clients, must use the new number of groups.")
	add(toAP,
		"Strong reads and quorum scans fail. The default consistency level becomes causal, so a read may miss the writes of other clients.",
		"Transactions, conditional writes, increments, leases, locks, elections and snapshots fail, as do Redis commands that need them.",
		"Keys lose their revisions, and a TTL follows the wall clocks and changes only with a put. Of concurrent writes, the last one wins (lww).")
	add(wasCP && isCP, "Leases without keys expire. Keys keep their TTLs, under new lease IDs.")
	add(toAP && to.W == store.WLocal, "With w=local, one replica acknowledges a write, which can be lost with its disk. --w majority prevents that.")
	add(toAP && from.LeaderZone != "", "The leader zone "+from.LeaderZone+" is removed.")
	add(toCP,
		"Hidden concurrent values are deleted: each key keeps the value that reads show.",
		"The minority of a network partition rejects writes, and reads at the default consistency level, which becomes strong.",
		"Every write waits for a majority. Calls that pass a w or a context fail.")
	add(toCP && from.Durability != store.Fsync, fmt.Sprintf("The durability changes from %s to fsync: every write waits for the disks.", from.Durability))
	add(!wasCP && !isCP, "A write with a context from before the switch fails with Conflict, and must read the key again.")
	add(to.Durability == store.Memory, "The nodes hold the data in memory twice until the switch.")
	return append(list,
		"Calls pause briefly at the switch. Watches and unfinished scans must scan again; mirrors do that automatically.",
		"The history of each key restarts.")
}

func (p *planJSON) print(w io.Writer, name string) {
	fmt.Fprintf(w, "keyspace %s (%s): from %s to %s\n\nWhat changes for applications:\n", name, format.RoundSize(p.Size), p.From, p.To)
	for _, effect := range p.Effects {
		fmt.Fprintln(w, "  -", effect)
	}
	fmt.Fprintln(w)
	if len(p.Space) > 0 {
		rows := [][]string{{"NODE", "DISK SPACE NEEDED", "AVAILABLE"}}
		for _, s := range p.Space {
			rows = append(rows, []string{s.Node, format.RoundSize(s.Needed), sizeCell(s.Available)})
		}
		format.Table(w, rows)
		fmt.Fprintln(w)
	}
}
