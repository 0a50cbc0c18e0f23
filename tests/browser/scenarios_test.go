package browser

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// evil would end an attribute and add tags if it were inserted as HTML.
const evil = `"><img src=x onerror=alert(1)><script>alert(2)</script>`

func TestValuesAreShownAsText(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	large := strings.Repeat("m", 1<<20)
	c, err := w.Client(t.Context(), "")
	must(t, err)
	defer c.Close()
	putting, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for key, value := range map[string]string{evil: evil, "large": large, "lines": "a\n\tb \u202e\x00", "binary": "\xff\xfe"} {
		for err := error(store.Unknown); err != nil; { // a put can fail during an election
			must(t, putting.Err())
			_, err = c.Keyspace("orders").Put(putting, key, []byte(value), client.WithTimeout(5*time.Second))
		}
	}
	p := open(t, ctx, w, 360, "light")
	p.choose("#keyspace", "orders")
	p.fill("#key", evil)
	p.press("#ada-get", "\r")
	p.waitText("#ada-answer .value", evil)
	p.waitText("#replicas .value", evil)
	p.waitText("#log", "orders/"+evil[:30])
	p.fill("#key", "binary")
	p.press("#ada-get", "\r")
	p.waitText("#ada-answer", "//4= (base64)")
	p.fill("#key", "lines")
	p.press("#ada-get", "\r")
	p.waitText("#ada-answer .value", "a\n\tb")
	p.fill("#key", "large")
	p.press("#ada-get", "\r")
	p.waitText("#ada-answer", "the first part of 1048576 bytes")
	p.checkWidth()
	p.checkAccessible()
	if shown := evaluate[int](p, `document.body.innerHTML.length`); shown > 500_000 {
		t.Errorf("the page has grown to %d characters", shown)
	}
	if tags := evaluate[int](p, `document.querySelectorAll("img, body script").length`); tags > 0 {
		t.Errorf("%d tags that the page does not have", tags)
	}
	p.CheckSilent()
}

func TestTwoBrowsersSeeTheSame(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	one, two := open(t, ctx, w, 1280, "light"), open(t, ctx, w, 360, "dark")
	one.press(`#nodes button[aria-label="Isolate n5"]`, "\r")
	two.waitText("#net", "partition: n5 | n1, n2, n3, n4")
	two.choose("#keyspace", "carts")
	two.choose("#ada-at", "n5")
	two.press("#ada-put", "\r")
	one.waitText("#log", "put carts/lunch = milk")
	two.press("#heal", "\r")
	one.waitText("#net", "All links are healthy.")
	one.CheckSilent()
	two.CheckSilent()
}

func TestPageThatIsLeftOpenOverARestart(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	p := open(t, ctx, w, 1280, "light")
	p.press(`#nodes button[aria-label="Isolate n1"]`, "\r")
	p.waitText("#log", "Network partition: n1 | n2, n3, n4, n5.")
	w.Stop()
	p.waitText("#line", "is not responding")
	gone(t, w)
	w.Serve(t, w.Addr)
	p.waitFor(`document.body.dataset.live === "yes"`)
	p.waitText("#net", "n1 | n2, n3, n4, n5")
	p.choose("#keyspace", "carts")
	p.press("#ada-put", "\r")
	p.waitText("#ada-answer", "put carts/lunch: ok")
	p.waitFor(`document.querySelector("#log").textContent.includes("put carts/lunch")`)
}

// gone fails the test if the page is still served.
func gone(t *testing.T, w *webuitest.Cluster) {
	t.Helper()
	if conn, err := net.Dial("tcp", w.Addr); err == nil {
		_ = conn.Close()
		t.Error("the page is still served")
	}
}

func TestAnotherSitesPageCannotCut(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	site := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
		out.Header().Set("Content-Type", "text/html")
		fmt.Fprint(out, `<!doctype html><title>another site</title>`)
	}))
	defer site.Close()
	ctx, cancel := chromedp.NewContext(ctx)
	defer cancel()
	p := &tab{Tab: &browsertest.Tab{T: t, Ctx: ctx}, t: t, ctx: ctx}
	must(t, chromedp.Do(ctx, chromedp.Navigate(site.URL)))
	for _, how := range []string{
		`{method: "POST", mode: "no-cors", body: JSON.stringify(cut)}`,
		`{method: "POST", mode: "no-cors", headers: {"Content-Type": "text/plain"}, body: JSON.stringify(cut)}`,
		`{method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify(cut)}`,
	} {
		said := evaluate[string](p, fmt.Sprintf(`(() => { const cut = {do: "isolate", what: "n1"}; return fetch("http://%s/api/links", %s).then((r) => r.type + r.status, (e) => "refused"); })()`, w.Addr, how))
		if said != "refused" && said != "opaque0" {
			t.Errorf("%s is answered %s", how, said)
		}
	}
	if said := evaluate[string](p, fmt.Sprintf(`fetch("http://%s/api/events").then((r) => r.text(), () => "refused")`, w.Addr)); said != "refused" {
		t.Errorf("another site reads the events: %.100s", said)
	}
	next, _ := w.Stream(t, "")
	if _, state := webuitest.Await(t, next, "state", ""); !strings.Contains(state, `"net":""`) {
		t.Errorf("another site has cut: %s", state)
	}
}

func TestTheSelectedKeyspaceStaysWhileNoNodeAnswers(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	p := open(t, ctx, w, 1280, "light")
	p.choose("#keyspace", "carts")
	for _, node := range w.Nodes() {
		must(t, w.Kill(t.Context(), node))
	}
	p.waitText("#availability", "orders (cp): not available")
	p.waitText("#availability", "carts (ap): not available")
	if chosen := evaluate[string](p, `document.querySelector("#keyspace").value`); chosen != "carts" {
		t.Errorf("the selected keyspace is %q", chosen)
	}
}

func TestThemeIsKept(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	p := open(t, ctx, w, 1280, "light")
	dark := `getComputedStyle(document.body).backgroundColor !== "rgb(255, 255, 255)"`
	p.choose("#theme", "dark")
	p.waitFor(dark)
	p.checkAccessible()
	must(t, chromedp.Do(p.ctx, chromedp.Reload()))
	p.waitFor(dark)
	p.CheckSilent()
}

// The keyboard is sufficient to find and start a lesson.
func TestALessonByKeyboard(t *testing.T) {
	linktest.Long(t)
	p := open(t, browser(t), webuitest.Demo(t), 1280, "light")
	p.checkAnomalies()
	p.press(`a[href="#lessons"]`, "\r")
	p.press(`#lesson-list a[href="lesson/cap/"]`, "\r")
	p.waitPath("/lesson/cap/")
	p.waitText("#place", "Lesson 1 of 8 · scene 1 of")
	p.waitFor(`["asking", "done"].includes(document.body.dataset.state)`)
	p.focus("#next")
	p.CheckSilent()
}

// checkAnomalies selects each level. All but strong have an anomaly, and a lesson that shows it.
func (p *tab) checkAnomalies() {
	p.t.Helper()
	const chosen = `document.querySelector("#allows").checkVisibility() ? document.querySelector("#anomaly-lesson").getAttribute("href") : ""`
	for _, level := range []string{"eventual", "monotonic", "read-your-writes", "causal", "bounded:2s", "quorum", "strong"} {
		evaluate[bool](p, fmt.Sprintf(`(document.querySelector('#dial input[value="%s"]').click(), true)`, level))
		lesson := evaluate[string](p, chosen)
		if listed := evaluate[bool](p, fmt.Sprintf(`document.querySelector('#lesson-list a[href="%s"]') !== null`, lesson)); listed == (level == "strong") {
			p.t.Errorf("the lesson of %s is %q", level, lesson)
		}
	}
}

// Clicks that come faster than the store answers are processed in order.
func TestPressedTwiceIsDoneInTurn(t *testing.T) {
	linktest.Long(t)
	ctx := browser(t)
	w := webuitest.Demo(t)
	p := open(t, ctx, w, 1280, "light")
	p.choose("#keyspace", "orders")
	p.focus("#ada-put")
	evaluate[bool](p, `(document.querySelector("#ada-put").click(), document.querySelector("#ada-put").click(), document.querySelector("#ada-put").click(), true)`)
	for _, value := range []string{"milk", "milk-2", "milk-3"} {
		p.waitText("#log", "put orders/lunch = "+value)
	}
	p.waitText("#replicas", "milk-3")
	p.CheckSilent()
}
