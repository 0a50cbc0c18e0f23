package site

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// tab is a page of the site in a browser without a network.
type tab struct{ *browsertest.Tab }

// open opens a file of the site. Requests of anything but files are blocked, and count as unwanted.
func open(t *testing.T, ctx context.Context, path string, width int64) tab {
	t.Helper()
	own := func(asked string) bool {
		return strings.HasPrefix(asked, "file://") || strings.HasPrefix(asked, "blob:") || asked == "about:blank"
	}
	p := tab{browsertest.Open(t, ctx, browsertest.Config{URL: "about:blank", Own: own, Width: width, Height: 900, Scheme: "light"})}
	var patterns []*network.BlockPattern
	for _, scheme := range []string{"http", "https", "ws", "wss"} {
		patterns = append(patterns, &network.BlockPattern{URLPattern: scheme + "://*:*/*", Block: true})
	}
	if _, err := chromedp.Call(p.Ctx, network.SetBlockedURLs, network.SetBlockedURLsParams{URLPatterns: patterns}); err != nil {
		t.Fatal(err)
	}
	p.visit(path)
	return p
}

// visit goes to another file.
func (p tab) visit(path string) {
	p.T.Helper()
	if err := chromedp.Do(p.Ctx, chromedp.Navigate((&url.URL{Scheme: "file", Path: filepath.ToSlash(path)}).String())); err != nil {
		p.T.Fatal(err)
	}
}

func (p tab) holds(condition string) bool {
	p.T.Helper()
	return browsertest.Evaluate[bool](p.Tab, condition)
}

// until waits until a condition holds, also on the page that the browser goes to.
func (p tab) until(condition string) {
	p.T.Helper()
	wait := fmt.Sprintf(`new Promise((resolve) => { const look = () => (%s) ? resolve(true) : setTimeout(look, 50); look(); setTimeout(resolve, 1000, false); })`, condition)
	for held, end := false, time.Now().Add(2*time.Minute); !held; {
		if time.Now().After(end) {
			p.T.Fatalf("never came: %s\nthe page says: %s", condition, browsertest.Evaluate[string](p.Tab, `document.body.innerText`))
		}
		var err error
		if held, err = chromedp.Run(p.Ctx, chromedp.Evaluate[bool](wait, chromedp.EvalAwaitPromise)); p.Ctx.Err() != nil {
			p.T.Fatalf("%s: %v", condition, err)
		}
	}
}

// press moves the focus to an element with the Tab key only, and presses Enter.
func (p tab) press(selector string) {
	p.T.Helper()
	for range 100 {
		if p.holds(fmt.Sprintf(`document.activeElement?.matches(%q) ?? false`, selector)) {
			p.keys("\r")
			return
		}
		p.keys("\t")
	}
	p.T.Fatalf("Tab never comes to %s", selector)
}

func (p tab) keys(text string) {
	p.T.Helper()
	if err := chromedp.Do(p.Ctx, chromedp.KeyEvent(text)); err != nil {
		p.T.Fatal(err)
	}
}

// audit fails the test if axe-core finds serious problems in a color scheme. rules is the value of
// its option runOnly.
func (p tab) audit(scheme, rules string) {
	p.T.Helper()
	p.SetScheme(scheme)
	found := browsertest.Evaluate[string](p.Tab, `axe.run(document, {resultTypes: ["violations"], runOnly: `+rules+`})
	.then((r) => r.violations.filter((v) => v.impact === "serious" || v.impact === "critical")
	.map((v) => v.id + ": " + v.help + "\n" + v.nodes.slice(0, 3).map((n) => "  " + n.html.slice(0, 200)).join("\n")).join("\n"))`)
	if found != "" {
		p.T.Errorf("axe-core finds in the %s scheme:\n%s", scheme, found)
	}
}

// check fails the test if axe-core finds serious problems in either color scheme, if the page is too
// wide, or if it did something that it must not do.
func (p tab) check() {
	p.T.Helper()
	if !p.holds(`typeof axe === "object"`) {
		p.holds(browsertest.Axe + "\n; true")
	}
	p.audit("dark", `["color-contrast", "link-in-text-block"]`) // the schemes differ only in their colors
	p.audit("light", "undefined")
	if over := p.TooWide(); over > 0 {
		p.T.Errorf("the page is %v px wider than the window: %s", over, browsertest.Evaluate[string](p.Tab, `location.pathname + " " + [...document.querySelectorAll("body *")].filter((e) => e.getBoundingClientRect().right > innerWidth + 1 && !e.closest(".scroll")).map((e) => e.outerHTML.slice(0, 80)).slice(0, 3).join(" ")`))
	}
	p.CheckSilent()
}

// play plays a lesson to its end with the keyboard, and answers each question.
func (p tab) play(questions int) {
	p.T.Helper()
	for range 1000 {
		switch browsertest.Evaluate[string](p.Tab, `document.body.dataset.state`) {
		case "asking":
			p.press("#choices button")
		case "done":
			p.keys(kb.ArrowRight)
		case "summary":
			score := browsertest.Evaluate[string](p.Tab, `document.querySelector("#score")?.textContent ?? "of 0."`)
			if !strings.HasSuffix(score, fmt.Sprintf("of %d.", questions)) {
				p.T.Errorf("the lesson has %d questions, and the summary says %q", questions, score)
			}
			p.check()
			return
		}
	}
	p.T.Fatalf("the lesson never ends: %s", browsertest.Evaluate[string](p.Tab, `document.body.innerText`))
}

// questionsOf returns the number of questions of a lesson.
func questionsOf(e *lab.Experiment) (n int) {
	for _, s := range e.Method {
		if s.Predict != nil {
			n++
		}
	}
	return n
}

// Students open the site as files, without a network, and need only a keyboard.
func TestLessonsPlayFromFiles(t *testing.T) {
	linktest.Long(t)
	names := []string{"cap"}
	if os.Getenv("KV_TEST_LONG") != "" {
		names = lab.Lessons()
	}
	dir := t.TempDir()
	all := build(t, dir, names, Program{})
	manual, err := filepath.Glob(filepath.Join(dir, "manual", "*.html"))
	if err != nil || len(manual) < 10 {
		t.Fatalf("the manual has the pages %q, %v", manual, err)
	}
	widths := []int64{1024, 390, 1440}
	for _, width := range widths {
		t.Run(fmt.Sprintf("at %d", width), func(t *testing.T) {
			t.Parallel()
			p := open(t, browsertest.Start(t), filepath.Join(dir, "index.html"), width)
			p.check()
			if !p.holds(`document.querySelector(".lead").textContent.startsWith("CAP and PACELC") && document.querySelector("h2").textContent === "Main path"`) {
				t.Error("the first page does not begin with CAP, PACELC and the main path")
			}
			p.press(".first")
			for i, l := range all {
				p.until(fmt.Sprintf(`document.querySelector("#title")?.textContent === %q`, l.Experiment.Title))
				p.play(questionsOf(l.Experiment))
				if i < len(all)-1 {
					p.press("#next-lesson")
				}
			}
		})
	}
	// A browser has a time limit, so each page of the manual gets one of its own.
	for _, name := range manual {
		t.Run(filepath.Base(name), func(t *testing.T) {
			t.Parallel()
			browser := browsertest.Start(t)
			for _, width := range widths {
				open(t, browser, name, width).check()
			}
		})
	}
}
