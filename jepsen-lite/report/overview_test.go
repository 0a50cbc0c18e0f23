package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/testing/reporttest"
)

func overviewOf(t *testing.T, text string) *overview {
	t.Helper()
	h, rep := reporttest.Check(text)
	o := newView(h, rep, Run{}).Overview
	if o == nil {
		t.Fatalf("there is no picture: %+v", rep.Checkers)
	}
	return o
}

// rawLine is a line of history.jsonl. The tests read it without package history.
type rawLine struct {
	T        time.Duration `json:"t_ns"`
	Since    time.Duration `json:"since_ns"`
	Until    time.Duration `json:"until_ns"`
	ID       int           `json:"op_id"`
	ServedBy string        `json:"served_by"`
	Term     uint64

	Type, Op, Node, Outcome, Role, Fault, Phase, Detail string
}

type rawCall struct{ request, response rawLine }

// rawFault is a fault while it is in force.
type rawFault struct {
	from, to time.Duration
	detail   string
}

func readRaw(t *testing.T, text string) (calls map[int]*rawCall, faults []rawFault) {
	t.Helper()
	calls = map[int]*rawCall{}
	var began time.Duration
	for text := range strings.Lines(text) {
		var l rawLine
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			t.Fatal(err)
		}
		switch {
		case l.Type == "invoke":
			calls[l.ID] = &rawCall{request: l, response: rawLine{T: math.MaxInt64}}
		case l.Type == "complete":
			calls[l.ID].response = l
		case l.Phase == "begin":
			began = l.T
		case l.Fault == "partition":
			faults = append(faults, rawFault{l.Since, l.Until, l.Detail})
		default:
			faults = append(faults, rawFault{began, l.Until, l.Detail})
		}
	}
	return calls, faults
}

func TestPictureFollowsFromTheHistory(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			text := reporttest.Random(seed)
			o := overviewOf(t, text)
			calls, faults := readRaw(t, text)
			if len(o.Lanes) != 5 {
				t.Fatalf("%d lanes", len(o.Lanes))
			}
			checkFaults(t, o, faults)
			checkLeaders(t, o, calls)
			for _, l := range o.Lanes {
				checkCells(t, o, l.Tracks[0], callsOf(calls, l.Node, "get"), faults)
				checkCells(t, o, l.Tracks[1], callsOf(calls, l.Node, "put"), faults)
			}
		})
	}
}

func callsOf(calls map[int]*rawCall, node, op string) (own []*rawCall) {
	for _, c := range calls {
		if c.request.Node == node && c.request.Op == op {
			own = append(own, c)
		}
	}
	return own
}

// checkSpan checks the times of a mark, and that it is where the labels of the axis have these times.
func checkSpan(t *testing.T, o *overview, s span, from, to time.Duration) {
	t.Helper()
	var first, second float64
	for i, seconds := range []*float64{&first, &second} {
		if _, err := fmt.Sscan(o.Ticks[i].Text, seconds); err != nil {
			t.Fatalf("the tick %q is no time: %v", o.Ticks[i].Text, err)
		}
	}
	place := func(t time.Duration) float64 {
		return o.Ticks[0].Left + (t.Seconds()-first)/(second-first)*(o.Ticks[1].Left-o.Ticks[0].Left)
	}
	if s.From != from || s.To != to || math.Abs(s.Left-place(from)) > 0.02 || math.Abs(s.Left+s.Width-place(to)) > 0.02 {
		t.Errorf("%+v is drawn for %v to %v, which is %.2f%% to %.2f%%", s, from, to, place(from), place(to))
	}
}

func checkFaults(t *testing.T, o *overview, faults []rawFault) {
	t.Helper()
	bars := slices.Concat(o.Faults...)
	if len(bars) != len(faults) {
		t.Fatalf("%d faults are drawn, want %d", len(bars), len(faults))
	}
	for i, f := range faults {
		checkSpan(t, o, bars[i].span, f.from, f.to)
		for _, l := range o.Lanes {
			checkSpan(t, o, l.Bands[i].span, f.from, f.to)
			want := ""
			if minority, _, partition := strings.Cut(f.detail, "|"); strings.Contains(minority, l.Node) && partition {
				want = "minority"
			} else if partition {
				want = "majority"
			}
			if l.Bands[i].Text != want {
				t.Errorf("during %s, %s is labelled %q", f.detail, l.Node, l.Bands[i].Text)
			}
		}
	}
}

func checkLeaders(t *testing.T, o *overview, calls map[int]*rawCall) {
	t.Helper()
	want := map[uint64]reign{}
	for _, c := range calls {
		if c.response.Role == "leader" {
			r := want[c.response.Term]
			r.Node, r.From, r.To = c.response.ServedBy, min(cmp.Or(r.From, c.response.T), c.response.T), max(r.To, c.request.T)
			want[c.response.Term] = r
		}
	}
	reigns := slices.Concat(o.Leaders...)
	if len(reigns) != len(want) || len(want) != 3 {
		t.Fatalf("%d leaders are drawn, want %d", len(reigns), len(want))
	}
	for _, r := range reigns {
		checkSpan(t, o, r.span, want[r.Term].From, want[r.Term].To)
		if r.Node != want[r.Term].Node {
			t.Errorf("%s is drawn as the leader of term %d", r.Node, r.Term)
		}
	}
}

// checkCells counts the calls of each cell again, and checks that no response lacks a cell.
func checkCells(t *testing.T, o *overview, tr track, calls []*rawCall, faults []rawFault) {
	t.Helper()
	responses := 0
	for _, got := range tr.Cells {
		checkSpan(t, o, got.span, got.From, got.To)
		var faultBegan time.Duration
		for _, f := range faults {
			if f.from <= got.From && got.To <= f.to {
				faultBegan = f.from
			} else if f.from < got.To && got.From < f.to {
				t.Errorf("%+v crosses an end of %+v", got, f)
			}
		}
		want := cell{span: got.span}
		for _, c := range calls {
			if c.request.T > got.To || c.response.T <= got.From {
				continue
			}
			returned, ok := c.response.T <= got.To, c.response.Outcome == "ok"
			if returned {
				responses++
			}
			switch marked := returned && c.request.T > faultBegan; {
			case marked && ok:
				want.Served++
			case marked:
				want.Unserved++
			case ok:
				want.Waiting++
			default:
				want.Waiting++
				want.InVain++
			}
		}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", tr.Name, got, want)
		}
	}
	answered := slices.DeleteFunc(calls, func(c *rawCall) bool { return c.response.Type == "" })
	if responses != len(answered) {
		t.Errorf("%s: %d of %d responses are in a cell", tr.Name, responses, len(answered))
	}
}

// In virtual time, a call can return at the very time at which a fault begins or ends.
func TestCallsAtTheTimeOfAFaultAreOnTheirSideOfIt(t *testing.T) {
	var text strings.Builder
	seq := 0
	line := func(seconds int, rest string) {
		seq++
		fmt.Fprintf(&text, `{"seq":%d,"t_ns":%d,%s}`+"\n", seq, time.Duration(seconds)*time.Second, rest)
	}
	put := func(seconds int, outcome string) {
		id := seq
		line(seconds, fmt.Sprintf(`"type":"invoke","op_id":%d,"process":1,"node":"n1","op":"put","mode":"cp","key":"k","value":"%[1]d"`, id))
		line(seconds, fmt.Sprintf(`"type":"complete","op_id":%d,"outcome":%q`, id, outcome))
	}
	put(0, "ok")
	put(1, "ok")
	line(1, `"type":"fault","fault":"partition","phase":"begin","detail":"n1|n2,n3"`)
	put(1, "fail")
	put(2, "fail")
	line(2, `"type":"fault","fault":"partition","phase":"end","detail":"n1|n2,n3"`)
	put(2, "ok")
	put(3, "ok")
	cells := overviewOf(t, text.String()).Lanes[0].Tracks[1].Cells
	for _, c := range cells {
		if inside := c.From >= time.Second && c.To <= 2*time.Second; inside != (c.Class() == "unserved") {
			t.Errorf("%+v", c)
		}
	}
	if len(cells) != 6 {
		t.Errorf("%d cells", len(cells))
	}
}

func TestPageDrawsTheMarksOfThePicture(t *testing.T) {
	page, _, _ := write(t, reporttest.Eventful())
	for _, mark := range []string{
		`<span class="bar fault" style="left:25%;width:37.5%" title="partition n1|n2,n3, 3.00 s to 6.00 s">`,
		`<span class="side minority" style="left:25%;width:37.5%">`,
		`<i class="mixed" style="left:43.33%;width:0.84%" title="4.467 s to 4.533 s: 1 served, 3 not served, 0 in progress">`,
	} {
		if !strings.Contains(page, mark) {
			t.Errorf("the page lacks %s", mark)
		}
	}
	if strings.Contains(page, `class="bar leader"`) {
		t.Error("a leader is drawn, although no response names one")
	}
}

func TestPictureMarksTheWrongRead(t *testing.T) {
	h, rep := reporttest.Check(fixture(t, "stale-read"))
	v := newView(h, rep, Run{})
	wrong := opsByID(h, []int64{v.Wrong[0].Explanation.Wrong})[0]
	marks := 0
	for _, l := range v.Overview.Lanes {
		for _, tr := range l.Tracks {
			if tr.Blamed == nil {
				continue
			}
			marks++
			if l.Node != wrong.Node || tr.Name != "reads" || tr.Blamed.From != wrong.Stop {
				t.Errorf("the %s of %s are marked at %v", tr.Name, l.Node, tr.Blamed.From)
			}
		}
	}
	if marks != 1 {
		t.Errorf("%d marks", marks)
	}
}
