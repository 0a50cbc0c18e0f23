package tutorial

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/store"
)

// levelText is the explanation of a level.
type levelText struct {
	Level       string `json:"level"`
	Summary     string `json:"summary"` // the promise in a few words
	Promise     string `json:"promise"`
	Allows      string `json:"allows"` // the anomalies that can still happen
	CP          string `json:"cp"`
	CPPartition string `json:"cp_partition"`
	CPClass     string `json:"cp_pacelc"`
	AP          string `json:"ap"`
	APPartition string `json:"ap_partition"`
	APClass     string `json:"ap_pacelc"`
	Cost        string `json:"cost"`
	Show        string `json:"show"` // an example command
}

const (
	anyApplied  = "any replica that has applied everything in the session's token"
	anyCovering = "any replica that has everything in the session's token; otherwise the replica waits, and then another one is asked; the read fails with SessionUnreachable or, if all members responded and none has it, with WritesLost"
	bothSides   = "each side serves the sessions whose tokens it covers"
)

var levelTexts = map[store.Level]levelText{
	store.Strong: {
		Summary:     "every completed write (linearizable)",
		Promise:     "linearizable: every operation on a group takes effect at one instant between request and response",
		Allows:      "none on a single key",
		CP:          "any replica: it gets a read index, which a majority of the voters confirms after the read began, and waits until it has applied that index",
		CPPartition: "the majority serves; the minority returns Unavailable at the deadline, never a stale value",
		AP:          "rejected at once: LevelUnsupported", APPartition: "rejected at once: LevelUnsupported",
		Cost: "a round trip to a majority, shared by all reads that are waiting when it begins; on a follower one more round trip, to the leader",
		Show: "kvctl get orders/k --level strong --explain",
	},
	store.Quorum: {
		Summary:     "the newest state that a majority has",
		Promise:     "the newest state that a majority has; not linearizable on its own",
		Allows:      "a write that is still in progress is seen by one read and missed by the next; on lww, wrong clocks let the earlier of two acknowledged writes win",
		CP:          "served as strong, which level_served shows",
		CPPartition: "the majority serves; the minority returns Unavailable at the deadline",
		AP:          "the merged values of a majority of the members, with every w=majority write that was acknowledged before the read began; scans are rejected",
		APPartition: "the side with a majority serves; the others return Unavailable at the deadline",
		Cost:        "a round trip to the nearest members that form a majority; on a cp follower one more round trip, to the leader",
		Show:        "kvctl get orders/k --level quorum --explain",
	},
	store.Causal: {
		Summary: "what the session has seen, and its causes",
		Promise: "every write that the session made or read is visible, in all groups and keyspaces that it uses, and so are the writes that these depend on",
		Allows:  "the latest writes of other sessions are missing",
		CP:      anyApplied, CPPartition: "any replica that has applied the token serves; writes need the majority",
		AP: anyCovering, APPartition: bothSides,
		Cost: "nothing if the replica has everything that the session has seen; otherwise the time until it has",
		Show: "kvctl put orders/k v --session s, then kvctl get orders/k --session s --level causal --explain",
	},
	store.ReadYourWrites: {
		Summary: "the session's own writes",
		Promise: "the session's own acknowledged writes are visible",
		Allows:  "a later read shows an older state of what others wrote",
		CP:      anyApplied, CPPartition: "any replica that has applied the token serves",
		AP: anyCovering, APPartition: bothSides,
		Cost: "nothing if the replica has everything that the session wrote; otherwise the time until it has",
		Show: "kvctl put orders/k v --session s, then kvctl get orders/k --session s --level read-your-writes --explain",
	},
	store.Monotonic: {
		Summary: "nothing older than the session has read",
		Promise: "never older than what the session has read",
		Allows:  "the session's own latest write is missing",
		CP:      anyApplied, CPPartition: "any replica that has applied the token serves",
		AP: anyCovering, APPartition: bothSides,
		Cost: "nothing if the replica has everything that the session read; otherwise the time until it has",
		Show: "kvctl get orders/k --session s --level monotonic --explain",
	},
	store.Bounded: {
		Summary:     "every write older than the bound d",
		Promise:     "bounded:d shows every write that was acknowledged more than d before the read began",
		Allows:      "writes of the last d are missing, even the session's own",
		CP:          "a replica that has applied a read index that it requested at most d ago, by its own clock",
		CPPartition: "the majority serves; other replicas serve until their last read index is older than d, and then return TooStale",
		AP:          "a replica that has asked every member within the last d, by its own clock, and has everything that they had then",
		APPartition: "served until d after the last response from a member that is down or partitioned; then every replica returns TooStale and names that member",
		Cost:        "nothing while the last check is recent enough; otherwise a round trip (on cp as for strong, on ap to all members), which is rarer with a longer d",
		Show:        "kvctl get orders/k --level bounded:2s --explain, and kvctl bench orders --mix r100 --level strong,bounded:2s",
	},
	store.Eventual: {
		Summary: "some past state, of any age",
		Promise: "some past state; within each group, no write is visible without those that it depends on",
		Allows:  "all anomalies of the other levels, for any length of time",
		CP:      "any caught-up replica, at once", CPPartition: "wherever a caught-up replica can be reached; writes need the majority, so the keyspace as a system is PC/EL",
		AP: "any caught-up replica, at once", APPartition: "wherever a caught-up replica can be reached",
		Cost: "nothing: no message is sent; the value may have any age, and the result has an upper bound on the age if one is known",
		Show: "kvctl get orders/k --level eventual --explain",
	},
}

// pacelcLegend defines the terms of store.Level.PACELC.
const pacelcLegend = `PACELC: in a partition, reads keep availability (PA) or consistency (PC);
otherwise they keep low latency (EL) or consistency (EC).
sticky: available only to a client that stays with its replica.
after d: available until the bound d has passed.
`

// textOf returns the explanation of a level, if it has one.
func textOf(level store.Level) (text levelText, ok bool) {
	text, ok = levelTexts[level]
	text.Level, text.CPClass, text.APClass = level.String(), level.PACELC(store.CP), level.PACELC(store.AP)
	if level == store.Strong { // an ap keyspace serves all other levels
		text.APClass = "refused"
	}
	return text, ok
}

// listLevels prints a line for each level.
func (cs *Commands) listLevels() error {
	var texts []levelText
	rows := [][]string{{"LEVEL", "A READ SEES", "PACELC ON CP"}}
	for _, name := range store.LevelNames {
		level, err := store.ParseLevel(name)
		if err != nil {
			return err
		}
		text, _ := textOf(level)
		texts = append(texts, text)
		rows = append(rows, []string{text.Level, text.Summary, text.CPClass})
	}
	return cs.ui.Show(map[string]any{"levels": texts}, func() {
		cs.ui.Table(rows)
		fmt.Fprint(cs.ui.Out, "\n"+pacelcLegend+"\nkvctl explain LEVEL has the details, also for ap keyspaces.\n")
	})
}

// Explain returns the command kvctl explain.
func (cs *Commands) Explain() *cobra.Command {
	return &cobra.Command{
		Use: "explain [" + strings.Join(store.LevelNames, "|") + "]", Short: "explain what a consistency level promises and costs", Args: cli.RangeArgs(0, 1), ValidArgs: store.LevelNames,
		Example: `  kvctl explain
  kvctl explain strong
  kvctl explain bounded`,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cs.listLevels()
			}
			if strings.Contains(args[0], "/") {
				return &store.Error{
					Code: store.Invalid, Msg: fmt.Sprintf("%.80q is a key, but explain takes a level", args[0]),
					Try: fmt.Sprintf("kvctl get %.80s --explain, which explains how the key was read", args[0]),
				}
			}
			name, _, _ := strings.Cut(args[0], ":") // bounded:2s is bounded
			level, err := store.ParseLevel(name)
			if err != nil {
				return err
			}
			text, ok := textOf(level)
			if !ok {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("level %q has no explanation", args[0]), Try: "kvctl explain strong"}
			}
			return cs.ui.Show(text, func() {
				fmt.Fprintf(cs.ui.Out, "%s: %s\n\n", text.Level, text.Promise)
				cs.ui.Table([][]string{
					{"can still happen", text.Allows},
					{"on a cp keyspace", text.CP}, {"  in a partition", text.CPPartition}, {"  PACELC of reads", text.CPClass},
					{"on an ap keyspace", text.AP}, {"  in a partition", text.APPartition}, {"  PACELC of reads", text.APClass},
					{"costs", text.Cost}, {"see", text.Show},
				})
				fmt.Fprint(cs.ui.Out, "\n"+pacelcLegend)
			})
		},
	}
}
