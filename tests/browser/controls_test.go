package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// shownCommands collects the kvctl commands that the page shows for its buttons, without pressing
// them: a button shows its command when the pointer enters it. Each key equals its value, so that a
// test that runs the commands knows the expected results.
const shownCommands = `(() => {
	const told = [], at = (id) => document.getElementById(id);
	const near = (button, place) => {
		button.dispatchEvent(new PointerEvent("pointerenter"));
		told.push(document.querySelector(place + " code").textContent);
	};
	const op = (...ids) => ids.forEach((id) => near(at("ada-" + id), "#ada-kvctl"));
	const change = (id, value) => { at(id).value = value; at(id).dispatchEvent(new Event("change")); };
	const name = (word) => { at("key").value = at("ada-value").value = word; };
	at("ada-at").value = "";
	at("blind").checked = true;
	for (const word of ["-5", "--blind", "it's", 'say "hi"', "a\\b", "two words", "$HOME", "#", "*", "é"]) { name(word); op("put", "get"); }
	name("it's");
	at("ada-value").value = "-5";
	op("put");
	for (const button of document.querySelectorAll("#resolve button:not(.copy)")) near(button, "#resolve");
	op("get");
	name("nothing");
	op("delete");
	name("milk");
	at("ada-at").value = "n1";
	document.querySelector('input[value="bounded:2s"]').checked = true;
	op("put", "get");
	change("keyspace", "orders");
	name("plain");
	op("put", "get", "delete");
	for (const b of document.querySelectorAll('#partition button, #nodes tr:last-child button:not([data-do="pause"], [data-do="resume"])')) near(b, "#cluster-kvctl");
	for (const o of at("link-do").options) { change("link-do", o.value); near(document.querySelector("#link button"), "#cluster-kvctl"); }
	told.push(document.querySelector("#record-kvctl code").textContent);
	return told.join("\n") + "\n";
})()`

// A test of cmd/kvctl runs the commands in this file in the shell of kvctl demo.
func TestEveryCommandShownIsOneThatWasTried(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	for _, value := range []string{"it's", "-5"} {
		w.Op(t, `{"do":"put","keyspace":"carts","key":"it's","value":%q,"client":"c","at":"n1","blind":true}`, value)
	}
	p := open(t, ctx, w, 1280, "light")
	p.waitText("#typed", "the prompt of kvctl demo")
	p.choose("#keyspace", "carts")
	p.fill("#key", "it's")
	p.focus("#ada-at")
	p.waitText("#resolve", "Conflict: 2 values")
	file := filepath.Join(root, "internal", "frontend", "webui", "testdata", "commands.txt")
	tried, err := os.ReadFile(file)
	must(t, err)
	if shown := evaluate[string](p, shownCommands); shown != string(tried) {
		t.Errorf("the page shows others than %s has:\n%s", file, shown)
	}
	p.CheckSilent()
}

// This test presses, by keyboard, every control that no other test presses. It checks the timeline
// after each step, because the timeline shows one minute only.
func TestEveryControlTakesEffect(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	p := open(t, ctx, webuitest.Demo(t), 1280, "light")
	_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{}) // without reduced motion, the timeline is drawn twice a second
	must(t, err)
	_, err = chromedp.CallBrowser(ctx, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{
		Permission: &cdpbrowser.PermissionDescriptor{Name: "clipboard-read"}, Setting: cdpbrowser.PermissionSettingGranted,
	})
	must(t, err)
	leader := breaksNodes(p)
	breaksOneLink(p)
	readsAndWrites(p)
	pausesTheTimeline(p)
	savesWhatWasDone(p, leader)
}

// waitMark waits until the timeline shows a mark in the row of a node or a client.
func (p *tab) waitMark(mark, lane string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`(() => {
		const middle = (el) => { const b = el.getBBox(); return b.width > 0 && b.height > 0 ? b.y + b.height / 2 : NaN; };
		const lane = [...document.querySelectorAll("#timeline text:not(.axis, .leads, .band-text)")].find((l) => l.textContent.startsWith(%q));
		return lane && [...document.querySelectorAll("#timeline " + %q)].some((m) => Math.abs(middle(m) - middle(lane)) < 11);
	})()`, lane, mark))
}

// breaksNodes kills and restarts the leader of orders, and changes its clock.
func breaksNodes(p *tab) (leader string) {
	const leading = `[...document.querySelectorAll("#nodes tr")].find((r) => r.textContent.includes("★"))?.dataset.key`
	p.waitFor(leading)
	leader = evaluate[string](p, leading)
	row := fmt.Sprintf(`#nodes tr[data-key=%q]`, leader)
	p.press(row+` [data-do="kill"]`, "\r")
	p.waitText(row, "○\u00a0unreachable")
	p.waitMark(".band.gone", leader)
	next := leader
	for next == leader {
		must(p.t, p.ctx.Err())
		next = evaluate[string](p, fmt.Sprintf(`%s ?? %q`, leading, leader))
	}
	p.waitMark(".leads", next)
	p.press(row+` [data-do="restart"]`, "\r")
	p.waitText(row, "●\u00a0ready")
	p.press(row+` [data-do="skew"]`, "\r")
	p.waitText(row, "clock +30\u00a0s")
	p.press(row+` [data-do="right"]`, "\r")
	p.waitFor(fmt.Sprintf(`!document.querySelector(%q).children[1].textContent.includes("clock")`, row))
	return leader
}

func breaksOneLink(p *tab) {
	const link, apply = `#map [data-link="n1 n2"]`, `#link button[type="submit"]`
	p.choose("#link-do", "delay")
	p.fill("#link-ms", "30")
	p.press(apply, "\r")
	p.waitText("#net", "The link between n1 and n2 has a delay of 30 ms.")
	p.waitText(link+`[data-fault="slow"]`, "")
	p.press("#link-do", "cut")
	p.press(apply, "\r")
	p.waitText(link+`[data-fault="cut"]`, "")
	p.waitMark(".band:not(.gone)", "n3") // the band covers all nodes, and n3 is in its middle
	p.choose("#link-do", "heal")
	p.press(apply, "\r")
	p.waitText("#net", "All links are healthy.")
}

// pressUntil presses a button until the answer contains a text, because operations can fail during
// an election.
func (p *tab) pressUntil(button, answer string) {
	p.t.Helper()
	for said := ""; !strings.Contains(said, answer); {
		must(p.t, p.ctx.Err())
		evaluate[bool](p, `(document.querySelector("#ada-answer").replaceChildren(), true)`)
		p.press(button, "\r")
		p.waitFor(`document.querySelector("#ada-answer .outcome")`)
		said = evaluate[string](p, `document.querySelector("#ada-answer").textContent`)
	}
}

func readsAndWrites(p *tab) {
	p.choose("#keyspace", "orders")
	p.pressUntil("#ada-put", "● put orders/lunch: ok")
	for _, to := range [][2]string{{kb.ArrowRight, "eventual"}, {kb.ArrowLeft, "strong"}} { // the selection wraps around
		p.press("#dial input:checked", to[0])
		p.pressUntil("#ada-get", "served "+to[1])
	}
	p.pressUntil("#ada-delete", "● delete orders/lunch: ok")
	p.waitFor(`[...document.querySelectorAll("#replicas tr")].every((r) => r.textContent.includes("no value"))`)

	p.choose("#keyspace", "carts")
	p.pressUntil("#ada-put", "● put carts/lunch: ok")
	p.waitMark(".mark.ok", "Ada")
	p.pressUntil("#ada-get", "● get carts/lunch: ok")
	p.focus("#ada-delete")
	const after = "kvctl delete carts/lunch --context " // followed by the context of the read
	p.waitText("#ada-kvctl code", after)
	p.press("#ada .typed summary", "\r")
	p.press("#ada-kvctl .copy", "\r")
	for copied := ""; !strings.HasPrefix(copied, after); {
		must(p.t, p.ctx.Err())
		copied = evaluate[string](p, `navigator.clipboard.readText()`)
	}
	p.pressUntil("#ada-put", "● put carts/lunch: ok")
	p.pressUntil("#ada-put", "● put carts/lunch: ok") // replaces the first value
	p.waitFor(`[...document.querySelectorAll("#replicas tr")].every((r) => r.querySelectorAll(".value").length === 1)`)
	p.press("#dial input:checked", kb.ArrowRight+kb.ArrowRight+kb.ArrowRight) // strong, which ap does not have
	p.pressUntil("#ada-get", "✕ get carts/lunch: rejected")
	p.press("#dial input:checked", kb.ArrowLeft+kb.ArrowLeft+kb.ArrowLeft)
	p.waitMark(".mark.fail", "Ada")
}

func pausesTheTimeline(p *tab) {
	p.press("#freeze", "\r")
	p.press("#ada-session", "\r")
	p.pressUntil("#ada-get", "● get carts/lunch: ok")
	const another = `document.querySelector("%s").textContent.includes("Ada 2")`
	p.waitFor(fmt.Sprintf(another, "#log"))
	moved := fmt.Sprintf(another, "#timeline")
	if evaluate[bool](p, `new Promise((drawn) => new MutationObserver(() => drawn(`+moved+`)).observe(document.querySelector("#timeline"), {childList: true}))`) {
		p.t.Error("the timeline goes on while it is paused")
	}
	p.press("#freeze", "\r")
	p.waitFor(moved)
	p.press("#traffic", "\r")
	p.waitText("#measure-state", "Test traffic is running on carts")
	p.waitText("#timeline", "load-1 n1")
}

func savesWhatWasDone(p *tab, killed string) {
	p.focus("#save")
	saved := evaluate[string](p, `fetch(document.activeElement.href).then((r) => r.text())`)
	for _, step := range []string{"kill " + killed, "restart " + killed, "delay n1<->n2", "put carts/lunch"} {
		if !strings.Contains(saved, step) {
			p.t.Errorf("%q is not in the experiment:\n%s", step, saved)
		}
	}
	p.CheckSilent() // checked first, because the browser logs a refused request, and a recording is refused while a node is unreachable
	p.press("#record-anew", "\r")
	p.waitFor(`/^0 steps/.test(document.querySelector("#recorded").textContent) || /healthy cluster/.test(document.querySelector("#record-error").textContent)`)
}
