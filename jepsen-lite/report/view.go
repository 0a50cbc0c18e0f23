package report

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

//go:embed page.html
var pageText string

//go:embed drawing.html
var drawingText string

//go:embed page.css
var pageStyle string

var pageTemplate = func() *template.Template {
	t := template.New("page").Funcs(template.FuncMap{"mark": verdictText, "percent": percent})
	template.Must(t.New("drawing").Parse(drawingText))
	template.Must(t.New("levels").Parse(levelsText))
	return template.Must(t.Parse(pageText))
}()

// maxRows is the maximum number of rows in a table of the page. results.json has all of them.
const maxRows = 200

// view is the data of the page's template.
type view struct {
	Policy       string // content security policy
	Style        template.CSS
	Title        string
	Began        string
	Report       check.Report
	Ops          int
	Length       string
	Torn         bool
	Faults       int
	Restores     []string  // what each restore has announced
	Wrong        []failure // checkers that did not pass, the worst verdict first
	Timeline     timeline
	Plots        []drawing
	Staleness    *drawing
	Latency      []check.Latency
	Ages         []check.Ages
	Availability []check.Row
	LeftOut      int // number of table rows that are not shown
	Recovery     string
	Order        *check.Order
	Key          string // the key that Order is of
	Picture      string // porcupine's page
	NoPicture    string // why there is no Picture
}

// failure is a checker that did not pass, with the operations that prove it.
type failure struct {
	check.Result
	When    string
	Witness []witnessOp
	Diagram drawing
}

// witnessOp describes an operation in words.
type witnessOp struct {
	ID                              int64
	Client, Asked, Told, Ended, For string
}

func newView(recorded *history.History, rep check.Report, run Run) view {
	h := recorded.BeforeLiveness() // the figures describe the workload
	v := view{
		Style: template.CSS(pageStyle), Title: cmp.Or(run.Title, "a checked history"),
		Report: rep, Ops: max(len(h.Ops), rep.Operations.OK+rep.Operations.Fail+rep.Operations.Unknown), Torn: h.Torn, Faults: len(h.Faults),
		Length: fmt.Sprintf("%.1f s", h.Length().Seconds()), Wrong: failures(recorded, rep),
		Plots: plots(h), Staleness: staleness(rep.Staleness),
		Recovery: "not measured: no fault ended, or some operation never succeeded again",
	}
	for _, r := range limitRows(h.Restores) {
		v.Restores = append(v.Restores, at(r.T)+": "+shorten(r.String(), 400))
	}
	if !run.Began.IsZero() {
		v.Began = run.Began.UTC().Format("2006-01-02 15:04:05 UTC")
	}
	if rep.RecoveryMS != nil {
		v.Recovery = fmt.Sprintf("%d ms from the last heal until every operation that a fault had stopped succeeded again", *rep.RecoveryMS)
	}
	v.Latency, v.Ages, v.Availability = limitRows(rep.Latency), limitRows(rep.Staleness), limitRows(rep.Availability)
	v.LeftOut = len(rep.Latency) - len(v.Latency) + len(rep.Staleness) - len(v.Ages) + len(rep.Availability) - len(v.Availability)
	around := witness(rep)
	v.addOrder(h, around)
	order := v.Order
	if len(opsByID(h, around)) < len(opsByID(recorded, around)) { // the liveness phase has too many clients to draw
		h, order = onlyCallersOf(recorded, around), nil
	}
	v.Timeline = newTimeline(h, around, order)
	v.Policy = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; script-src " + scripts(v.Picture)
	return v
}

// onlyCallersOf returns the history with only the operations of the processes that called those with the IDs.
func onlyCallersOf(h *history.History, ids []int64) *history.History {
	part, called := *h, opsByID(h, ids)
	part.Ops = nil
	for _, op := range h.Ops {
		if slices.ContainsFunc(called, func(c *history.Op) bool { return c.Process == op.Process }) {
			part.Ops = append(part.Ops, op)
		}
	}
	return &part
}

func limitRows[T any](rows []T) []T { return rows[:min(len(rows), maxRows)] }

// explanationOf returns the explanation of a result, or else one with only its witness.
func explanationOf(c check.Result) *check.Explanation {
	return cmp.Or(c.Explanation, &check.Explanation{Ops: c.Witness})
}

// clearestFirst returns the results by verdict, the worst first. Failures that name a wrong operation precede the others.
func clearestFirst(rep check.Report) []check.Result {
	rank := func(c check.Result) int {
		if explanationOf(c).Wrong != 0 {
			return -1
		}
		return slices.Index([]check.Verdict{check.Fail, check.Invalid, check.Unknown, check.Pass}, c.Verdict)
	}
	return slices.SortedStableFunc(slices.Values(rep.Relevant()), func(a, b check.Result) int { return rank(a) - rank(b) })
}

// failures returns the checkers that did not pass.
func failures(h *history.History, rep check.Report) (all []failure) {
	for _, c := range clearestFirst(rep) {
		if c.Verdict == check.Pass {
			break
		}
		e := explanationOf(c)
		ops := opsByID(h, e.Ops)
		f := failure{Result: c, When: describeWhen(h, ops), Diagram: newDiagram(h, e)}
		for _, op := range ops {
			f.Witness = append(f.Witness, witnessOp{op.ID, client(op).String(), describeRequest(op), describeResult(op), describeOutcome(op), describeTimes(op)})
		}
		all = append(all, f)
	}
	return all
}

// describeWhen describes when the last of the operations was called, and where that was relative to
// the faults.
func describeWhen(h *history.History, ops []*history.Op) string {
	if len(ops) == 0 {
		return ""
	}
	last := ops[len(ops)-1]
	var healed *history.Window
	for i, w := range h.Faults {
		if w.Begin < last.Begin && last.Begin < w.End {
			return fmt.Sprintf("at %s, during the fault %s", at(last.Start), window(w))
		}
		if w.End < last.Begin && (healed == nil || healed.End < w.End) {
			healed = &h.Faults[i]
		}
	}
	switch {
	case healed != nil:
		return fmt.Sprintf("at %s, %d ms after the heal of %s", at(last.Start), (last.Start - healed.Stop).Milliseconds(), window(*healed))
	case len(h.Faults) > 0:
		return fmt.Sprintf("at %s, before the first fault", at(last.Start))
	}
	return fmt.Sprintf("at %s; there was no fault", at(last.Start))
}

// addOrder looks for a linearization of one key and embeds porcupine's page of it. If that fails,
// the rest of the report is written nevertheless.
func (v *view) addOrder(h *history.History, around []int64) {
	defer func() {
		if p := recover(); p != nil {
			v.Picture, v.Order, v.NoPicture = "", nil, fmt.Sprintf("the search crashed: %v", p)
		}
	}()
	keyspace, key, ok := check.Focus(h, v.Report)
	if !ok {
		v.NoPicture = "the history has no strong operation on a cp keyspace"
		return
	}
	for _, op := range opsByID(h, around) { // the picture would lack the wrong read
		if op.Key == key && op.Kind == history.Get && !isLinearizable(op) {
			v.NoPicture = "it shows only strong reads of cp keyspaces, and the failure has others"
			return
		}
	}
	v.Key = shorten(keyspace+"/"+key, 80)
	order := check.OrderOf(h, keyspace, key, around)
	v.Order = &order
	var out bytes.Buffer
	if err := order.WritePage(&out); err != nil {
		v.NoPicture = err.Error()
		return
	}
	v.Picture = out.String()
}

// isLinearizable reports whether the mode and level of a read guarantee linearizability.
func isLinearizable(op *history.Op) bool {
	level, _, _ := store.ParseLevelBound(op.Level)
	return op.Mode == store.CP.String() && guarantee.Setting{Mode: store.CP, Level: level}.Guarantees(guarantee.Linearizable)
}

// witness returns the operations that prove the first failure. If no failure has any, it returns
// those of the first checker that has.
func witness(rep check.Report) []int64 {
	for _, c := range clearestFirst(rep) {
		if ops := explanationOf(c).Ops; len(ops) > 0 {
			return ops
		}
	}
	return nil
}

// scripts returns a policy that allows exactly the inline scripts of a page, by their hashes.
func scripts(html string) string {
	var hashes []string
	for rest := html; ; {
		_, after, found := strings.Cut(rest, "<script>")
		if !found {
			break
		}
		text, end, _ := strings.Cut(after, "</script>")
		sum := sha256.Sum256([]byte(text))
		hashes = append(hashes, "'sha256-"+base64.StdEncoding.EncodeToString(sum[:])+"'")
		rest = end
	}
	if len(hashes) == 0 {
		return "'none'"
	}
	return strings.Join(hashes, " ")
}

// verdictText returns a verdict with a symbol, so that it can be recognized without colour.
func verdictText(v check.Verdict) string {
	switch v {
	case check.Pass:
		return "✓ pass"
	case check.Fail:
		return "✗ fail"
	case check.Unknown:
		return "? unknown"
	default:
		return "∅ " + check.Invalid.Label()
	}
}

func percent(ok, ops int) string {
	if ops == 0 {
		return "–"
	}
	return fmt.Sprintf("%.1f %%", 100*float64(ok)/float64(ops))
}
