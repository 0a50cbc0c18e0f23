package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/pagetest"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

func TestBrowserOfAUserShowsOnePrefix(t *testing.T) {
	ctx := browser(t)
	p, root := pagetest.StartWithAlice(t)
	var tab *browsertest.Tab
	open := func(user kvpb.AdminClient) {
		t.Helper()
		link, err := user.OpenPage(ctx, &kvpb.OpenPageRequest{})
		if err != nil {
			t.Fatal(err)
		}
		tab = browsertest.Open(t, ctx, browsertest.Config{URL: link.GetUrl(), Own: func(string) bool { return true }, Width: 1280, Height: 720, Scheme: "light"})
	}
	// shows waits until an element is visible and has a text. It returns all text of the page, also what is hidden.
	shows := func(selector, text string) string {
		t.Helper()
		return browsertest.Evaluate[string](tab, fmt.Sprintf(`new Promise((done, fail) => {
			setTimeout(() => fail(new Error(document.body.innerText)), 60000);
			setInterval(() => [...document.querySelectorAll(%q)].some((e) => e.checkVisibility() && e.innerText.includes(%q)) && done(document.body.textContent), 50);
		})`, selector, text))
	}
	click := func(selector string) {
		t.Helper()
		browsertest.Evaluate[bool](tab, fmt.Sprintf(`(document.querySelector(%q).click(), true)`, selector))
	}
	open(root)
	shows("#key-list", "a-secret")
	click("#to-console")
	shows("#availability", "secrets")

	open(p.As("alice", false))
	seen := shows("#key-list", "eu/")
	click("#key-list a")
	seen += shows("#key-list", "1001")
	click("#key-list a")
	seen += shows("#key-changes", "paid")
	if views := browsertest.Evaluate[string](tab, `document.querySelector("#views").innerText.split(/\s+/).join()`); views != "dialkv,Keys" {
		t.Errorf("alice has the views %s", views)
	}
	for _, event := range tab.Unwanted() {
		if !strings.Contains(event, "status of 503") { // a read on a busy machine, which the page repeats
			t.Errorf("the page is not silent: %s", event)
		}
	}
	browsertest.Evaluate[string](tab, `location.hash = "#keys/keyspace=orders&prefix=us/&key=us/1"`)
	shows("#key-list-note", "alice has no permission to read")
	if seen += shows("#key-problem", "alice has no permission to read"); strings.Contains(seen, "secret") {
		t.Errorf("alice sees %s", seen)
	}
}
