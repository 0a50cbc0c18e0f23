package linear

import (
	"fmt"
	"html"
	"io"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// pictureOps is the largest number of operations in a Picture.
const pictureOps = 120

// Picture is the longest order of the operations of one key that explains their answers.
type Picture struct {
	Points map[int64]time.Duration // by op id: a time at which the operation may have taken effect
	Lost   []int64                 // the first operations that do not fit into the order

	model porcupine.Model
	info  porcupine.LinearizationInfo
}

// PictureOf searches for the longest order for up to two seconds. Of a key with more than pictureOps
// acts, it searches only those around the witness.
func PictureOf(r *record.Record, k record.Ref, witness []int64) Picture {
	acts := slices.Clone(r.ActsOf(k))
	if !hasIncr(acts) {
		acts = prune(acts)
	}
	if len(acts) > pictureOps {
		slices.SortFunc(acts, func(a, b record.Act) int { return int(a.Call - b.Call) })
		at := slices.IndexFunc(acts, func(a record.Act) bool { return slices.Contains(witness, a.Op.ID) })
		from := max(0, min(at-pictureOps/4, len(acts)-pictureOps))
		acts = window(acts, from, from+pictureOps)
	}
	ops := operations(acts)
	end := r.History.Position(r.History.NumEvents()-1).Seq + 1
	for i := range ops {
		op := acts[i].Op
		ops[i].Return = min(ops[i].Return, end)
		ops[i].Metadata = html.EscapeString(fmt.Sprintf("op %d, session %s at %s, %s, called %s", op.ID, show.Text(op.Session), show.Text(op.Node), op.Outcome, show.Time(op.Start)))
	}
	p := Picture{model: described()}
	_, p.info = porcupine.CheckOperationsVerbose(p.model, ops, 2*time.Second)
	p.place(acts)
	return p
}

// described returns the model with descriptions of operations and states. They are escaped, because
// porcupine inserts them into its HTML page unchanged.
func described() porcupine.Model {
	m := model
	m.DescribeOperation = func(input, _ any) string { return html.EscapeString(input.(*record.Act).Describe()) }
	m.DescribeState = func(state any) string {
		if s := state.(record.Register); s.Present {
			return html.EscapeString(show.Text(s.Value))
		}
		return "nothing"
	}
	m.DescribeOperationMetadata = func(info any) string { return info.(string) }
	return m
}

// place sets Points and Lost from the longest order. Each operation takes effect as early as its
// call and the operations before it allow.
func (p *Picture) place(acts []record.Act) {
	var longest []int
	for _, partition := range p.info.PartialLinearizations() {
		for _, partial := range partition {
			if len(partial) > len(longest) {
				longest = partial
			}
		}
	}
	p.Points = map[int64]time.Duration{}
	var now time.Duration
	for _, i := range longest {
		op := acts[i].Op
		now = max(now, op.Start)
		p.Points[op.ID] = min(now, max(op.Start, op.Stop))
	}
	var left []record.Act
	first := int64(history.Open)
	for _, a := range acts {
		if _, placed := p.Points[a.Op.ID]; !placed && a.Sure {
			left, first = append(left, a), min(first, a.Return)
		}
	}
	for _, a := range left {
		if a.Call <= first {
			p.Lost = append(p.Lost, a.Op.ID)
		}
	}
	slices.Sort(p.Lost)
}

// WritePage writes porcupine's HTML page of the order.
func (p *Picture) WritePage(w io.Writer) error { return porcupine.Visualize(p.model, p.info, w) }
