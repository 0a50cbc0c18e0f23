package site

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

var partText = regexp.MustCompile(`^part\("([^"]*)"\);\n$`)

// The program compiles for browsers, and the files that try.html names contain it.
func TestSiteHasTheProgram(t *testing.T) {
	linktest.Long(t)
	dir := t.TempDir()
	build(t, dir, []string{"causality"}, compile(t))
	site := os.DirFS(dir)
	files := regexp.MustCompile(`data-files="([^"]*)"`).FindStringSubmatch(read(t, site, "try.html"))
	if files == nil || !strings.Contains(read(t, site, "index.html"), `href="try.html"`) {
		t.Fatal("try.html names no files, or index.html has no link to it")
	}
	var text strings.Builder
	for _, link := range strings.Fields(files[1]) {
		name, _, _ := strings.Cut(link, "?")
		part := partText.FindStringSubmatch(read(t, site, name))
		if part == nil {
			t.Fatalf("%s is no part of the program", name)
		}
		text.WriteString(part[1])
	}
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, strings.NewReader(text.String())))
	if err != nil {
		t.Fatal(err)
	}
	if module, err := io.ReadAll(unpacked); err != nil || !bytes.HasPrefix(module, []byte("\x00asm")) {
		t.Errorf("the files have no WebAssembly module, but %d bytes that begin with %.4q: %v", len(module), module, err)
	}
	if !strings.Contains(read(t, site, "program/licenses.txt"), "github.com/hashicorp/raft") {
		t.Error("the license of the Raft library is missing")
	}
}

func TestPageCarriesTheHomework(t *testing.T) {
	all, err := challenge.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	const markup = "</script><img src=x>"
	all[0].Task = markup
	dir, want := t.TempDir(), challenge.Homework{Name: "week3", Challenges: all, Files: []string{"private.yaml"}}
	if err := (&builder{dir: dir}).try(Program{Homework: want}); err != nil {
		t.Fatal(err)
	}
	page := read(t, os.DirFS(dir), "try.html")
	if strings.Contains(page, markup) || strings.Contains(page, want.Files[0]) {
		t.Error("the page has the markup of a task, or the name of a teacher's file")
	}
	_, text, _ := strings.Cut(page, `id="worker">globalThis.homework = JSON.stringify(`)
	got := challenge.Homework{Files: want.Files}
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the worker gets another homework: %v", err)
	}
}

// Users cut a cluster and solve a challenge in their browser, from files and without a network.
func TestUsersTryACut(t *testing.T) {
	linktest.Long(t)
	dir := t.TempDir()
	build(t, dir, []string{"causality"}, compile(t))
	for _, width := range []int64{1440, 390} {
		t.Run(fmt.Sprintf("at %d", width), func(t *testing.T) {
			p := open(t, browsertest.Start(t), filepath.Join(dir, "index.html"), width)
			p.press(`a[href="try.html"]`)
			p.until(`document.querySelector("#start")`)
			p.check()
			began := time.Now()
			p.press("#start")
			p.until(`document.querySelectorAll("#first-picture [data-node]").length === 3 && document.querySelector("#first-picture [data-leader]")`)
			t.Logf("three nodes are ready after %.1f s", time.Since(began).Seconds())
			p.writeOnBothSides()
			p.check()
			p.solveStaleRead()
			p.check()
			p.press("#to-console")
			p.until(`document.querySelector("#main").checkVisibility() && document.querySelectorAll("#nodes td.ready").length === 3`)
			p.press("#partition button")
			p.until(`document.querySelector("#net").textContent === "Network partition: n1 | n2, n3." && document.querySelector("#availability").textContent.includes("available on n2, n3")`)
			p.press("#ada-put")
			p.press("#bob-put")
			p.until(`["ada", "bob"].every((name) => document.querySelector("#" + name + "-answer :is(.ok, .fail, .unknown)"))`)
			// Ada's outcome is unknown if n1 was the leader, and otherwise a refusal.
			if !p.holds(`document.querySelector("#ada-answer .ok") === null && document.querySelector("#bob-answer .ok") !== null`) {
				t.Fatalf("only the majority should write: %s", browsertest.Evaluate[string](p.Tab, `document.querySelector("#main").innerText`))
			}
			p.check()
			p.press("#heal")
			p.until(`[...document.querySelectorAll("#replicas tr")].filter((row) => row.textContent.includes("bread")).length === 3`)
			p.press("#to-keys")
			p.until(`document.querySelector('#key-list a[href$="key=lunch"]')`)
			p.press("#key-list a")
			p.until(`document.querySelectorAll("#key-replicas [data-state=same]").length === 3 && document.querySelector("#key-changes").textContent.includes("bread")`)
			p.press("#to-console")
			p.holds(`HTMLAnchorElement.prototype.click = function () { fetch(this.href).then((r) => r.text()).then((text) => { globalThis.saved = this.download + text; }); }, true`)
			p.press("#save")
			p.until(`globalThis.saved?.startsWith("by-hand.yaml") && saved.includes("func: partition")`)
			p.check()
		})
	}
}

// writeOnBothSides cuts the network on the first screen, sees that one side cannot write, and heals it.
func (p tab) writeOnBothSides() {
	p.T.Helper()
	p.press("#first-network")
	p.until(`document.querySelector("#first-guide").textContent.includes("Press Put for Ada and for Bob")`)
	p.press(`#first [data-card="Ada"] [data-do="put"]`)
	p.press(`#first [data-card="Bob"] [data-do="put"]`)
	p.until(`document.querySelector("#first-guide").textContent.includes("cp stays consistent")`)
	p.press("#first-network")
	p.until(`document.querySelectorAll("#first-picture [data-value]").length === 3`)
}

// solveStaleRead solves the first challenge.
func (p tab) solveStaleRead() {
	p.T.Helper()
	p.press("#to-challenges")
	p.until(`document.querySelector("#challenge-list a")`)
	p.press(`a[href="#challenges/stale-read"]`)
	for _, button := range []string{`[data-do="cut n3"]`, `[data-card="Ada"] [data-do="put"]`, `[data-card="Bob"] [data-do="get"]`} {
		p.until(`document.querySelector('#task-result[data-status="open"]')`)
		p.press("#task " + button)
	}
	p.until(`document.querySelector('#task-result:not([data-status="busy"])')`)
	if !p.holds(`document.querySelector("#task-result").dataset.status === "solved"`) {
		p.T.Errorf("the challenge is not solved: %s", browsertest.Evaluate[string](p.Tab, `document.querySelector("#task").innerText`))
	}
}

// A user whose browser cannot run the program reads why, and what to do.
func TestPageSaysWhyTheProgramDoesNotStart(t *testing.T) {
	linktest.Long(t)
	browser := browsertest.Start(t)
	for _, c := range []struct{ name, before, want string }{
		{"old browser", "delete globalThis.DecompressionStream", "Use a current"},
		{"missing file", `document.querySelector("#start").dataset.files = "program/none.js"`, "copy the whole folder"},
		{"damaged program", "", "reload this page"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			if err := (&builder{dir: dir}).try(Program{Packed: []byte("no program"), Exec: []byte("class Go {}\n")}); err != nil {
				t.Fatal(err)
			}
			p := open(t, browser, filepath.Join(dir, "try.html"), 390)
			p.holds(c.before + "; true")
			p.press("#start")
			p.until(fmt.Sprintf(`document.querySelector("#failure").textContent.includes(%q)`, c.want))
		})
	}
}
