package tradeoff

import (
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// grace is the beginning of a partition that the costs leave out. It has time for an election, and for Bound to
// pass. A served call is much shorter than a refused one, so even a few of them would dominate a share.
const grace = 3 * time.Second

// warmUp is the beginning of a run that the costs leave out, because the clients are still connecting.
const warmUp = 3 * time.Second

// Method says how the costs are measured.
const Method = "Availability is that of clients that stay at one node, from 3 s into the partition. Latency is that of the healthy network."

// Notes is Method, followed by the reasons for costs that may surprise.
const Notes = Method + " On cp, quorum reads are served as strong reads. On ap, bounded reads fail on the majority side too, because the minority may have accepted newer writes."

// Costs has the availability, the latency and the staleness of a setting.
type Costs struct {
	Majority Side `json:"available_in_majority"`
	Minority Side `json:"available_in_minority"`

	ReadLatency  guarantee.Latency `json:"read_latency"`
	WriteLatency guarantee.Latency `json:"write_latency"`

	StaleHealthy     Share `json:"stale_reads_healthy"`
	StalePartitioned Share `json:"stale_reads_partitioned"`
}

// Side has the served calls on one side of the partition.
type Side struct {
	Reads  Share `json:"reads"`
	Writes Share `json:"writes"`
}

// Share is a part of some calls.
type Share struct {
	Count int `json:"count"`
	Of    int `json:"of"`
}

func (s *Share) add(counts bool) {
	s.Of++
	if counts {
		s.Count++
	}
}

// String returns a percentage, or a dash without calls. It never rounds to 0% or 100%.
func (s Share) String() string { return check.Percent(s.Count, s.Of) }

// Texts returns the costs as cells of a table, in the order of the fields. Reads have a median and a p99, and writes
// a median.
func (c Costs) Texts() []string {
	ms := func(l guarantee.Latency, v float64) string {
		if l.Timed == 0 {
			return "-"
		}
		return format.Duration(time.Duration(v * float64(time.Millisecond)))
	}
	return []string{
		c.Majority.Reads.String(), c.Majority.Writes.String(), c.Minority.Reads.String(), c.Minority.Writes.String(),
		ms(c.ReadLatency, c.ReadLatency.P50), ms(c.ReadLatency, c.ReadLatency.P99), ms(c.WriteLatency, c.WriteLatency.P50),
		c.StaleHealthy.String(), c.StalePartitioned.String(),
	}
}

func costsOf(run Run) (c Costs) {
	h := run.History
	partition := h.Faults[0]
	inForce := h.InForce(partition)
	first, _, _ := strings.Cut(partition.Detail, "|")
	minority := strings.Split(first, ",")
	healthy := func(op *history.Op) bool { return op.Start > warmUp && op.End < partition.Begin }
	// A call that may still be waiting at the heal could succeed because of it.
	partitioned := func(op *history.Op) bool {
		return inForce.Contains(op) && op.Start > inForce.Since.T+grace && op.Start+run.Timeout < inForce.Until.T
	}
	took := map[bool][]float64{} // by whether the call writes
	for i := range h.Ops {
		op, side := &h.Ops[i], &c.Majority
		if slices.Contains(minority, op.Node) {
			side = &c.Minority
		}
		switch {
		case healthy(op) && check.Served(op):
			took[op.Write()] = append(took[op.Write()], format.Milliseconds(op.Stop-op.Start))
		case !partitioned(op) || !run.Stays(op.Process):
		case op.Write():
			side.Writes.add(check.Served(op))
		default:
			side.Reads.add(check.Served(op))
		}
	}
	c.ReadLatency, c.WriteLatency = guarantee.LatencyOf(took[false]), guarantee.LatencyOf(took[true])
	for _, read := range check.ReadAges(h) {
		if healthy(read.Op) {
			c.StaleHealthy.add(read.Behind > 0)
		} else if partitioned(read.Op) {
			c.StalePartitioned.add(read.Behind > 0)
		}
	}
	return c
}
