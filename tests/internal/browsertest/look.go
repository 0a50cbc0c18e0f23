package browsertest

import (
	_ "embed"
	"os"
	"path/filepath"

	"github.com/chromedp/chromedp"
)

//go:embed overlaps.js
var overlaps string

// Axe is the source of axe-core, which defines the global variable axe.
//
//go:embed testdata/axe.min.js
var Axe string

// Overlaps describes each visible text, in HTML or SVG, that overlaps another, is clipped, or leaves
// its drawing. Text that the user can scroll to does not count as clipped.
func (p *Tab) Overlaps() []string {
	p.T.Helper()
	return Evaluate[[]string](p, overlaps)
}

// AxeFindings describes each serious or critical problem of accessibility that axe-core finds.
func (p *Tab) AxeFindings() []string {
	p.T.Helper()
	if !Evaluate[bool](p, `typeof axe === "object"`) {
		Evaluate[bool](p, Axe+"\n; true")
	}
	return Evaluate[[]string](p, `axe.run(document, {resultTypes: ["violations"]}).then((r) => r.violations
	.filter((v) => v.impact === "serious" || v.impact === "critical")
	.map((v) => v.id + ": " + v.help + v.nodes.slice(0, 3).map((n) => "\n  " + n.html.slice(0, 200) + " – " + n.failureSummary).join("")))`)
}

// Resize sets the size of the window, and returns when the page has been drawn at that size.
func (p *Tab) Resize(width, height int64) {
	p.T.Helper()
	if err := chromedp.Do(p.Ctx, chromedp.EmulateViewport(width, height)); err != nil {
		p.T.Fatal(err)
	}
	if _, err := chromedp.Run(p.Ctx, chromedp.CaptureScreenshot()); err != nil { // a tab in the background draws only on demand
		p.T.Fatal(err)
	}
}

// Screenshot saves the visible part of the page as a PNG file. It creates the directory if necessary.
func (p *Tab) Screenshot(path string) {
	p.T.Helper()
	png, err := chromedp.Run(p.Ctx, chromedp.CaptureScreenshot())
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o755)
	}
	if err == nil {
		err = os.WriteFile(path, png, 0o644)
	}
	if err != nil {
		p.T.Fatal(err)
	}
}
