package browser

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/teaching/lessons/lessonstest"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// count returns the number of elements that match a selector.
func (p lessonTab) count(selector string) int {
	p.T.Helper()
	return browsertest.Evaluate[int](p.Tab, fmt.Sprintf(`document.querySelectorAll(%q).length`, selector))
}

// playStaleRead plays the lesson lessonstest.StaleRead with the keys of a keyboard and of a presenter.
func (p lessonTab) playStaleRead() {
	p.T.Helper()
	p.waitScene(1, "done")
	p.key(kb.ArrowRight)
	p.waitScene(2, "asking")
	if text := p.text("body"); p.count("[data-op]") != 2 || strings.Contains(text, "cannot reach") || strings.Contains(text, "checker") || strings.Contains(text, "hidden") {
		p.T.Errorf("with the question, the page shows %d operations and says: %s", p.count("[data-op]"), text)
	}
	p.click("#choices button:first-child")
	p.waitScene(2, "done")
	p.waitText("#results", "Wrong. Ben reads the old plan. The write cannot reach n3.")
	p.waitText("#finding", "Not linearizable")
	if n := p.count("[data-op]"); n != 3 {
		p.T.Errorf("with the answer, the page shows %d operations", n)
	}
	p.key(kb.PageDown)
	p.waitScene(3, "done")
	p.key(kb.PageUp)
	p.waitScene(2, "done")
	p.key(kb.ArrowLeft)
	p.waitScene(1, "done")
	p.eval(`location.hash = "#4"`)
	p.waitScene(4, "asking")
	p.click("#choices button:first-child")
	p.waitScene(4, "done")
	p.waitText("#results", "Right. The answer is: new.")
	p.key(kb.ArrowRight)
	p.waitText("#results", "Remember: A replica can be behind.")
	p.waitText("#score", "1 of 2")
}

func TestRecordedLesson(t *testing.T) {
	linktest.Bulk(t)
	browser, page := browsertest.Start(t), save(t, lessonstest.Record(t, "x", []byte(lessonstest.StaleRead)))
	t.Run("keys", func(t *testing.T) {
		p := openLesson(t, browser, page)
		p.playStaleRead()
		p.click("#again")
		p.waitScene(1, "done")
		p.key(kb.ArrowRight)
		p.waitScene(2, "asking")
		p.CheckSilent()
	})
	t.Run("a link opens a scene behind a question", func(t *testing.T) {
		p := openLesson(t, browser, page+"#3")
		p.waitText("#say", "The network heals.")
		p.waitText("#place", "Scene 3 of 4")
		p.key(kb.ArrowLeft)
		p.waitScene(2, "asking")
	})
	t.Run("the answer follows an animation", func(t *testing.T) {
		p := openLesson(t, browser, page+"#2")
		_, err := chromedp.Call(p.Ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-reduced-motion", Value: "no-preference"}}})
		must(t, err)
		p.waitScene(2, "asking")
		if got := p.eval(`(document.querySelector("#next").click(), document.body.dataset.state + document.querySelector("#results").textContent)`); got != "playing" {
			t.Errorf("after the click: %s", got)
		}
		p.waitScene(2, "done")
		p.waitText("#finding", "Not linearizable")
	})
}

// roundTrips returns the round trips of each operation in the diagram. It follows the longest path of
// arrows from a node back to that node; the arrows are drawn in the order in which they were sent.
func (p lessonTab) roundTrips(node string) string {
	p.T.Helper()
	return p.eval(fmt.Sprintf(`[...document.querySelectorAll("#diagram [data-op]")].map((op) => {
		const hops = new Map([[%[1]q, 0]]);
		for (const {dataset: {from, to}} of document.querySelectorAll('[data-message="' + op.dataset.op + '"]')) {
			if (hops.has(from)) hops.set(to, Math.max(hops.get(to) ?? 0, hops.get(from) + 1));
		}
		return hops.get(%[1]q) / 2;
	})`, node))
}

// A follower asks the leader, which asks a majority. An eventual read asks nobody.
func TestArrowsShowTheRoundTripsOfReads(t *testing.T) {
	linktest.Bulk(t)
	p := openLesson(t, browsertest.Start(t), save(t, lessonstest.Record(t, "x", []byte(`title: t
description: d
cluster: {nodes: 3, timing: production, keyspaces: [{name: orders, mode: cp}]}
method:
  - transfer-leader: {keyspace: orders, to: n1}
  - put: {at: n3, key: orders/1, value: paid}
  - delay: {links: "*<->*", by: 80ms}
  - say: Ada reads twice at a follower.
    clear: true
    get: {at: n3, key: orders/1, level: strong, client: Ada}
  - get: {at: n3, key: orders/1, level: eventual, client: Ada}
`))))
	p.waitScene(1, "done")
	if got := p.roundTrips("n3"); got != "2,0" {
		t.Errorf("the arrows show %s round trips, want 2,0", got)
	}
	const solid = `Array.from(document.querySelectorAll("#diagram .name:not(.faint)"), (el) => el.textContent)`
	if got, want := p.eval(solid), "get,read index,ok,paid"; got != want {
		t.Errorf("the solid arrows are %s, want %s", got, want)
	}
}

// strange is text that would end a script, begin an element, or end a line in JavaScript.
const strange = "</script><script>alert(1)</script><!--<script> \u2028\u2029 & \"' `$x` \\ $& ü 😀"

func TestTextStaysText(t *testing.T) {
	linktest.Bulk(t)
	quoted, err := json.Marshal(strange)
	must(t, err)
	p := openLesson(t, browsertest.Start(t), save(t, lessonstest.Record(t, "x", []byte(strings.ReplaceAll(`title: X
description: X
remember: X
reach: X
sources: [{title: X, url: "https://a.example/"}]
cluster: {nodes: 1, keyspaces: [{name: k, mode: ap}]}
method:
  - say: X
    predict: {ask: X, choices: [X, b], answer: X, why: X}
    put: {key: k/a, value: X, client: <img src=a>}
rollbacks: [{name: X, get: k/a, tolerance: {outcome: fail}}]
`, "X", string(quoted))))))
	for _, selectors := range [][]string{
		{"#title", "#reach", "#say", "#ask", "#choices button"},
		{".answer"},
		{"#remember", "#results .failure", `.source a[href="https://a.example/"]`},
	} {
		for _, selector := range selectors {
			if text := p.eval(fmt.Sprintf(`document.querySelector(%q).textContent`, selector)); !strings.Contains(text, strange) {
				t.Errorf("%s says %q", selector, text)
			}
		}
		p.click("#next")
	}
	if n := p.count("img, main script"); n > 0 {
		t.Errorf("the text became %d elements", n)
	}
	p.CheckSilent()
}

// An entry appears in the leader's log, then in those of the followers, and is committed after an answer.
func TestStepsFollowAWriteThroughTheLogs(t *testing.T) {
	linktest.Bulk(t)
	quoted, err := json.Marshal(strange)
	must(t, err)
	p := openLesson(t, browsertest.Start(t), save(t, lessonstest.Record(t, "x", []byte(`title: t
description: d
cluster: {nodes: 3, timing: production, keyspaces: [{name: orders, mode: cp}]}
method:
  - transfer-leader: {keyspace: orders, to: n1}
  - inside: orders/1
  - predict: {ask: q, choices: [a, b], answer: a}
    put: {at: n1, key: orders/1, value: `+string(quoted)+`, client: Ada}
`))))
	p.waitScene(1, "asking")
	p.click("#look")
	p.shiftKey(kb.ArrowRight)
	// state returns the nodes that hold the entry, and those that know it to be committed.
	state := func() string {
		return p.eval(`[".chip", ".committed .chip"].map((has) => document.querySelectorAll("#inside tr:has(" + has + ")").length).join("/")`)
	}
	if p.text("#step-text") != "" || state() != "0/0" || p.count("#inside [data-node]") != 3 {
		t.Errorf("with the question, the page says: %s", p.text("main"))
	}
	p.key(kb.ArrowRight)
	p.waitScene(1, "done")

	var states, texts []string
	for p.shiftKey(kb.ArrowRight); p.text("#step-text") != ""; p.shiftKey(kb.ArrowRight) {
		states, texts = append(states, state()), append(texts, p.text("#step-text"))
	}
	orders := []string{ // a commit needs two copies, so the third may come later
		"0/0 1/0 2/0 3/0 3/1 3/2 3/3",
		"0/0 1/0 2/0 2/1 3/1 3/2 3/3",
		"0/0 1/0 2/0 2/1 2/2 3/2 3/3",
	}
	if got := strings.Join(slices.Compact(states), " "); !slices.Contains(orders, got) {
		t.Errorf("copies/committed: %q, want one of %q; the steps are\n%s", got, orders, strings.Join(texts, "\n"))
	}
	if all := strings.Join(texts, "\n"); !strings.Contains(all, "n1 to n2: append") || !strings.Contains(all, "n2 appends entry") {
		t.Errorf("the steps are\n%s", all)
	}
	p.shiftKey(kb.ArrowLeft)
	p.shiftKey(kb.ArrowLeft)
	if got := p.text("#step-text"); got != texts[len(texts)-2] {
		t.Errorf("two steps before the end: %s", got)
	}
	if found := p.AxeFindings(); len(found) > 0 {
		t.Errorf("axe-core finds %q", found)
	}
	p.key(kb.ArrowRight)
	if p.waitScene(1, "done"); p.text("#step-text") != "" || state() != "3/3" {
		t.Errorf("Next does not go to the end of the scene: %s", p.text("main"))
	}
	if text := p.eval(`document.querySelector("#inside .chip").textContent`); text != inside.Shorten(strange) || p.count("main script") > 0 {
		t.Errorf("the entry says %q", text)
	}
	p.CheckSilent()
}

func TestFiveReplicasFitAProjector(t *testing.T) {
	linktest.Bulk(t)
	p := openLesson(t, browsertest.Start(t), save(t, lessonstest.Record(t, "x", []byte(`title: Five nodes
description: d
reach: Each client reaches one node.
cluster: {nodes: 5, keyspaces: [{name: log, mode: cp}, {name: carts, mode: ap}]}
method:
  - transfer-leader: {keyspace: log, to: n1}
  - {say: The leader is cut off., put: {client: Ada, at: n1, key: log/x, value: one}}
  - partition: n1,n2|n3,n4,n5
  - sleep: 3s
  - inside: log/x
  - {say: Both sides write., clear: true, put: {client: Ada, at: n1, key: carts/x, value: tea}}
  - put: {client: Bob, at: n5, key: carts/x, value: jam}
  - inside: carts/x
`))))
	for i, want := range [][2]string{{"tbody", "pre-candidate"}, {`[data-client="Bob"]`, "0\t0\t0\t0\t1"}} {
		p.waitScene(i+1, "done")
		p.waitText("#inside "+want[0], want[1])
		p.lookAt(fmt.Sprint("five-", i+1), 1280, "light")
		p.key(kb.ArrowRight)
	}
}
