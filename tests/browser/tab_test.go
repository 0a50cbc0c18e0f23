package browser

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// tab is a browser tab with the page of a cluster.
type tab struct {
	*browsertest.Tab
	t   *testing.T
	ctx context.Context
}

func open(t *testing.T, ctx context.Context, w *webuitest.Cluster, width int64, scheme string) *tab {
	t.Helper()
	url := "http://" + w.Addr + "/"
	own := func(asked string) bool { return strings.HasPrefix(asked, url) || strings.HasPrefix(asked, "data:") }
	opened := browsertest.Open(t, ctx, browsertest.Config{URL: url + "#console", Own: own, Width: width, Height: 900, Scheme: scheme})
	p := &tab{Tab: opened, t: t, ctx: opened.Ctx}
	p.waitFor(`document.body.dataset.live === "yes" && document.querySelectorAll("#nodes tr").length === 5`)
	return p
}

func evaluate[V any](p *tab, expression string) V {
	p.t.Helper()
	return browsertest.Evaluate[V](p.Tab, expression)
}

// waitFor waits until a JavaScript expression is true in the page.
func (p *tab) waitFor(condition string) {
	p.t.Helper()
	const patience = 60_000
	held := evaluate[bool](p, fmt.Sprintf(`new Promise((done) => {
		const end = Date.now() + %d;
		const look = () => { if (%s) done(true); else if (Date.now() > end) done(false); else setTimeout(look, 50); };
		look();
	})`, patience, condition))
	if !held {
		p.t.Fatalf("never came: %s\nthe page says: %s", condition, evaluate[string](p, `document.body.innerText`))
	}
}

// waitText waits until an element contains a text.
func (p *tab) waitText(selector, text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`document.querySelector(%q)?.textContent.includes(%q)`, selector, text))
}

// keys types a text.
func (p *tab) keys(text string) {
	p.t.Helper()
	must(p.t, chromedp.Do(p.ctx, chromedp.KeyEvent(text)))
}

// focus moves the focus to an element with the Tab key only.
func (p *tab) focus(selector string) {
	p.t.Helper()
	here := fmt.Sprintf(`document.activeElement?.matches(%q) ?? false`, selector)
	for range 200 {
		if evaluate[bool](p, here) {
			if !evaluate[bool](p, `getComputedStyle(document.activeElement).outlineStyle !== "none" || document.activeElement.closest("svg") !== null`) {
				p.t.Errorf("%s has the focus, and does not show it", selector)
			}
			return
		}
		p.keys("\t")
	}
	p.t.Fatalf("Tab never comes to %s\nthe page says: %s", selector, evaluate[string](p, `document.body.innerText`))
}

func (p *tab) press(selector, key string) {
	p.t.Helper()
	p.focus(selector)
	p.keys(key)
}

// fill replaces the text of a field.
func (p *tab) fill(selector, text string) {
	p.t.Helper()
	p.focus(selector) // also selects the old text
	p.keys(text)
}

// choose selects an option by typing its name.
func (p *tab) choose(selector, value string) {
	p.t.Helper()
	p.press(selector, value)
	p.waitFor(fmt.Sprintf(`document.querySelector(%q).value === %q`, selector, value))
}

// checkAccessible fails the test if axe-core finds serious problems.
func (p *tab) checkAccessible() {
	p.t.Helper()
	if found := p.AxeFindings(); len(found) > 0 {
		p.t.Errorf("axe-core finds:\n%s", strings.Join(found, "\n"))
	}
}

// checkWidth fails the test if the page is wider than its window.
func (p *tab) checkWidth() {
	p.t.Helper()
	if over := p.TooWide(); over > 0 {
		p.t.Errorf("the page is %v px wider than the window: %s", over, evaluate[string](p, `[...document.querySelectorAll("body *")].filter((e) => e.getBoundingClientRect().right > innerWidth + 1 && !e.closest(".scroll")).map((e) => e.tagName + "#" + e.id).slice(0, 5).join(" ")`))
	}
}

// picture saves a screenshot that starts at an element, if -pictures is set.
func (p *tab) picture(name, from string) {
	p.t.Helper()
	if !*pictures {
		return
	}
	evaluate[bool](p, fmt.Sprintf(`(scrollTo(0, document.querySelector(%q).getBoundingClientRect().top + scrollY - 70), true)`, from))
	png, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	must(p.t, err)
	dir := filepath.Join(root, "docs", "pictures")
	must(p.t, os.MkdirAll(dir, 0o755))
	must(p.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
}

// waitPath waits until the browser has loaded another page of the server.
func (p *tab) waitPath(path string) {
	p.t.Helper()
	for there := false; !there; { // evaluation fails while the browser navigates
		must(p.t, p.ctx.Err())
		at, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`location.pathname`))
		there = err == nil && at == path
	}
	p.waitFor(`document.body?.dataset.live === "yes" || document.body?.dataset.scene`)
}
