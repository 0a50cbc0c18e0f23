// Package browsertest opens pages in a headless Chromium, for tests.
package browsertest

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Start starts Chromium, or skips the test if none is installed. Sandboxed frames stay in the
// page's process, so that their events are received too.
func Start(t *testing.T) context.Context {
	t.Helper()
	names := []string{"chromium", "chromium-browser", "google-chrome", "chrome"}
	at := slices.IndexFunc(names, func(name string) bool { _, err := exec.LookPath(name); return err == nil })
	if at < 0 {
		t.Skip("no Chromium on this machine (Debian's package is called chromium): the page is not opened")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(names[at]), chromedp.NoSandbox, chromedp.WSURLReadTimeout(2*time.Minute),
		chromedp.Flag("disable-site-isolation-trials", true),
		chromedp.Flag("disable-features", "Translate,IsolateSandboxedIframes"))
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("Chromium does not start: %v", err)
	}
	return ctx
}

// Tab is an open page. It records what a page must not do: requests to others, exceptions, dialogs
// and console output.
type Tab struct {
	T   *testing.T
	Ctx context.Context

	mu       sync.Mutex
	unwanted []string
}

// Config describes the window of a tab.
type Config struct {
	URL           string
	Own           func(url string) bool // whether the page may request it
	Width, Height int64
	Scheme        string // light or dark
	Private       bool   // the tab shares no cookies with others
}

// Open opens a page in a new tab.
func Open(t *testing.T, ctx context.Context, cfg Config) *Tab {
	t.Helper()
	var options []chromedp.ContextOption
	if cfg.Private {
		options = append(options, chromedp.WithNewBrowserContext())
	}
	ctx, cancel := chromedp.NewContext(ctx, options...)
	t.Cleanup(cancel)
	p := &Tab{T: t, Ctx: ctx}
	if err := chromedp.Listen(ctx, func(e any) { p.onEvent(e, cfg.Own) }); err != nil {
		t.Fatal(err)
	}
	p.SetScheme(cfg.Scheme)
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(cfg.Width, cfg.Height), chromedp.Navigate(cfg.URL)); err != nil {
		t.Fatal(err)
	}
	return p
}

// SetScheme sets the color scheme that the user prefers: light or dark. The user also prefers
// reduced motion.
func (p *Tab) SetScheme(scheme string) {
	p.T.Helper()
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: scheme}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}}
	if _, err := chromedp.Call(p.Ctx, emulation.SetEmulatedMedia, media); err != nil {
		p.T.Fatal(err)
	}
}

func (p *Tab) onEvent(e any, own func(url string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	add := func(format string, args ...any) { p.unwanted = append(p.unwanted, fmt.Sprintf(format, args...)) }
	switch e := e.(type) {
	case *network.EventRequestWillBeSent:
		if !own(e.Request.URL) {
			add("request of %s", e.Request.URL)
		}
	case *runtime.EventConsoleAPICalled:
		add("console %s", e.Type)
	case *runtime.EventExceptionThrown:
		add("exception: %s %v", e.ExceptionDetails.Text, e.ExceptionDetails.Exception)
	case *log.EventEntryAdded:
		add("log %s: %s %s", e.Entry.Level, e.Entry.Text, e.Entry.URL)
	case *page.EventJavascriptDialogOpening:
		add("dialog %s", e.Message)
		go func() { // it blocks the page until it is answered
			_, _ = chromedp.Call(p.Ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{})
		}()
	}
}

// Unwanted returns what the page has done so far that it must not do.
func (p *Tab) Unwanted() []string {
	p.T.Helper()
	Evaluate[bool](p, "true") // all earlier events have arrived when this returns
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.unwanted)
}

// CheckSilent fails the test if the page did something that it must not do.
func (p *Tab) CheckSilent() {
	p.T.Helper()
	if unwanted := p.Unwanted(); len(unwanted) > 0 {
		p.T.Errorf("the page is not silent: %q", unwanted)
	}
}

// TooWide returns by how many pixels the page is wider than its window.
func (p *Tab) TooWide() float64 {
	p.T.Helper()
	return Evaluate[float64](p, `document.documentElement.scrollWidth - innerWidth`)
}

// Evaluate returns the value of a JavaScript expression, or what its promise resolves to.
func Evaluate[V any](p *Tab, expression string) V {
	p.T.Helper()
	v, err := chromedp.Run(p.Ctx, chromedp.Evaluate[V](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.T.Fatalf("%s: %v", expression, err)
	}
	return v
}
