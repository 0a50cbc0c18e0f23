package browser

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// A user of the console cuts the network, orders on both sides, and sees one refusal and one conflict, which
// the user resolves after the heal. The keyboard is sufficient.
func TestConsoleShowsACutAndItsConflict(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	for _, c := range []struct {
		width  int64
		scheme string
	}{{1280, "light"}, {390, "dark"}} {
		t.Run(fmt.Sprintf("at %d, %s", c.width, c.scheme), func(t *testing.T) {
			w := webuitest.Demo(t)
			lead(t, w, "orders", "n4") // a leader on the smaller side would need time to notice the cut
			p := open(t, ctx, w, c.width, c.scheme)
			p.waitText("#availability", "available on all nodes; leader n4")
			p.checkConsole()
			cutsOffTwoNodes(p)
			writesOnBothSides(p)
			resolvesTheConflict(p)
			p.CheckSilent()
		})
	}
}

// checkConsole fails the test if the console is hard to read, or shows internal names.
func (p *tab) checkConsole() {
	p.t.Helper()
	p.checkAccessible()
	p.checkWidth()
	if overlaps := p.Overlaps(); len(overlaps) > 0 {
		p.t.Errorf("texts overlap: %q", overlaps)
	}
	if internal := evaluate[[]string](p, `document.querySelector("#main").textContent.match(/group \d+\/\d+|[0-9a-f]{16}:\d|actor [0-9a-f]{6}|invalid/g) ?? []`); len(internal) > 0 {
		p.t.Errorf("the console shows %q", internal)
	}
}

// checkConsoleOnAProjector checks that the five nodes, their controls and the answers need no scrolling.
func (p *tab) checkConsoleOnAProjector() {
	p.t.Helper()
	if evaluate[int](p, "innerWidth") < 1280 {
		return
	}
	p.Resize(1280, 720)
	evaluate[bool](p, "(scrollTo(0, 0), true)")
	if *screenshots != "" {
		p.Screenshot(filepath.Join(*screenshots, "console.png"))
	}
	p.checkInWindow("#views, #map, #heal, #nodes tr, .answer")
}

// waitAnswer waits until the answer that a customer sees contains all texts.
func (p *tab) waitAnswer(customer string, texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		p.waitText("#"+customer+"-answer", text)
	}
}

// waitPicture waits until the picture shows these values at the nodes n1 to n5.
func (p *tab) waitPicture(values string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`["n1", "n2", "n3", "n4", "n5"].map((n) =>
		[...document.querySelectorAll("#map [data-node=" + n + "] [data-value]")].map((v) => v.dataset.value).join("+") || "-").join(" ") === %q`, values))
}

func cutsOffTwoNodes(p *tab) {
	for _, want := range []string{"Cut off n1, n2, n3", "Cut off n1, n2"} {
		p.press(`#map [data-node="n3"]`, "\r")
		p.waitFor(fmt.Sprintf(`document.querySelector("#cut-off").textContent === %q`, want))
	}
	p.press("#cut-off", "\r")
	p.waitText("#net", "Network partition: n1, n2 | n3, n4, n5.")
	p.waitText("#availability", "available on n3, n4, n5")
	p.waitText("#ada-side", "2 of 5 nodes: no majority")
	p.waitText("#bob-side", "3 of 5 nodes: a majority")
	p.waitFor(`document.querySelector('#map [data-client="Ada"][data-at="n1"]') && document.querySelector('#map [data-client="Bob"][data-at="n5"]')`)
}

func writesOnBothSides(p *tab) {
	p.choose("#keyspace", "orders")
	evaluate[bool](p, `(() => {
		const answer = document.querySelector("#ada-answer");
		new MutationObserver(() => answer.dataset.first ??= answer.textContent).observe(answer, {childList: true});
		return true;
	})()`)
	p.press("#ada-put", "\r")
	p.press("#bob-put", "\r")
	p.waitAnswer("ada", "✕ put orders/lunch: rejected after", "at n1 failed: ", "a majority", "Nothing was written.")
	p.waitAnswer("bob", "● put orders/lunch: ok", "bread")
	if first := evaluate[string](p, `document.querySelector("#ada-answer").dataset.first`); first != "put orders/lunch: waiting for n1…" {
		p.t.Errorf("Ada first sees %q", first)
	}
	p.waitPicture("- - bread bread bread")
	p.checkConsoleOnAProjector()
	p.checkConsole()

	p.choose("#keyspace", "carts")
	p.press("#ada-put", "\r")
	p.press("#bob-put", "\r")
	p.waitAnswer("ada", "● put carts/lunch: ok", "milk")
	p.waitAnswer("bob", "● put carts/lunch: ok", "bread")
	p.waitText("#availability", "carts (ap): available on all nodes; replicas differ in 1 key")
	p.waitPicture("milk milk bread bread bread")
}

func resolvesTheConflict(p *tab) {
	p.press("#heal", "\r")
	p.waitText("#net", "All links are healthy.")
	p.waitText("#availability", "1 conflict")
	p.waitText("#resolve", "Conflict: 2 values")
	p.waitPicture("bread+milk bread+milk bread+milk bread+milk bread+milk")
	p.waitText("#replicas", "{n1: 1, n5: 1}")
	if below := evaluate[float64](p, `document.querySelector("#resolve h3").getBoundingClientRect().top - document.querySelector("#heal").getBoundingClientRect().bottom`); below < 0 || below > 60 {
		p.t.Errorf("the conflict is %v px below the button that has caused it", below)
	}
	p.press("#ada-get", "\r")
	p.waitAnswer("ada", "● get carts/lunch: ok", "Conflict: 2 values", "milk", "bread")
	p.waitText("#checkers", "not checked")
	p.checkConsole()
	p.fill("#merged", "both")
	p.press("#merge", "\r")
	p.waitPicture("both both both both both")
	p.waitFor(`document.querySelector("#resolve").textContent === ""`)
	p.choose("#keyspace", "orders")
	p.press("#ada-get", "\r")
	p.waitAnswer("ada", "● get orders/lunch: ok", "bread")
}

// barsAgree checks that the chart has a bar for each row of the table of numbers, with the median as its
// label, and that a longer time has a longer bar.
const barsAgree = `(() => {
	const medians = [...document.querySelectorAll("#charts details tbody tr")]
		.filter((r) => r.children[6].textContent !== "0").map((r) => r.children[7].textContent);
	const bars = [...document.querySelectorAll("#charts .time .measured")];
	const ms = (text) => parseFloat(text) * (/\ss$/.test(text) ? 1000 : 1), length = (i) => bars[i].firstChild.getBoundingClientRect().width;
	return bars.length > 0 && bars.length === medians.length &&
		medians.every((a, i) => bars[i].textContent === a && medians.every((b, j) => ms(a) + 20 > ms(b) || length(i) < length(j)));
})()`

// TestMeasureShowsTheTradeOffOnCP checks the numbers, in virtual time.
func TestMeasureDrawsABarForEachLevel(t *testing.T) {
	linktest.Long(t)
	p := open(t, browser(t), webuitest.Demo(t), 1280, "light")
	if !evaluate[bool](p, `document.querySelector("#judged").hidden`) {
		t.Error("the checkers are shown before there is anything to check")
	}
	p.choose("#measure-keyspace", "orders")
	p.press("#measure-slow", "\r")
	p.waitText("#measure-state", "Measuring orders")
	p.waitText("#charts h3", "orders (cp). Every link has a delay of 80 ms.")
	p.waitFor(`document.querySelectorAll("#charts .chart tbody tr").length === 8`)
	if !evaluate[bool](p, barsAgree) {
		t.Errorf("the bars differ from the numbers: %s", evaluate[string](p, `document.querySelector("#charts").innerHTML`))
	}
	p.waitText("#checkers", "✓ outcomes: holds")
	if evaluate[bool](p, `document.querySelector("#judged").textContent.includes("✕")`) {
		t.Errorf("the checkers say: %s", evaluate[string](p, `document.querySelector("#judged").textContent`))
	}
	p.checkMeasureOnAProjector()
	p.press("#judged summary", "\r")
	p.checkConsole()
	p.Resize(390, 844)
	p.checkConsole()
	p.press("#measure-heal", "\r")
	p.waitText("#net", "All links are healthy.")
	p.CheckSilent()
}

// checkMeasureOnAProjector follows the link Measure, checks that the whole chart is in the window, and returns to
// the console.
func (p *tab) checkMeasureOnAProjector() {
	p.t.Helper()
	p.Resize(1280, 720)
	p.press("#to-measure", "\r")
	p.waitFor(`!document.querySelector("#topology").checkVisibility()`)
	p.waitText(`#charts [data-level="strong"]`, "prevented: 0 of")
	p.checkInWindow("#views, #measure-slow, #charts .chart tr, #charts .hint")
	const chart = `document.querySelector("#charts .scroll")`
	if evaluate[bool](p, chart+".scrollWidth > "+chart+".clientWidth") {
		p.t.Error("the chart is wider than the window")
	}
	p.checkView("measure")
	p.picture("measured", "#views")
	p.press("#to-console", "\r")
	p.waitFor(`document.querySelector("#topology").checkVisibility()`)
}

// The console asks for the inside only while its panel is open. The keyboard is sufficient.
func TestConsoleLooksInside(t *testing.T) {
	linktest.Long(t)
	ctx, w := browser(t), webuitest.Demo(t)
	lead(t, w, "orders", "n4")
	p := open(t, ctx, w, 1280, "light")
	cutsOffTwoNodes(p)
	if n := evaluate[int](p, `performance.getEntriesByType("resource").filter((r) => r.name.endsWith("api/inside")).length`); n > 0 {
		t.Errorf("the closed panel has made %d requests", n)
	}
	p.press("#look-inside summary", "\r")
	look := func(name string) {
		p.Resize(390, 900)
		p.checkConsole()
		p.Resize(1280, 720)
		p.checkConsole()
		if *screenshots != "" {
			evaluate[bool](p, `(document.querySelector("#inside").scrollIntoView({block: "end"}), true)`)
			p.Screenshot(filepath.Join(*screenshots, "console-"+name+".png"))
		}
	}

	p.choose("#keyspace", "orders")
	p.press("#bob-put", "\r")
	p.waitText("#inside", "leader")
	p.waitFor(`[...document.querySelectorAll("#inside tr:has(.committed .chip)")].map((row) => row.dataset.node).join() === "n3,n4,n5"`)
	look("cp")

	p.choose("#keyspace", "carts")
	p.press("#ada-put", "\r")
	p.press("#bob-put", "\r")
	p.waitText(`#inside [data-node="n2"] .siblings`, "n1:1")
	p.waitText(`#inside [data-node="n3"] .siblings`, "n5:1")
	look("ap")
	p.CheckSilent()
}
