package web

import (
	"io/fs"
	"regexp"
	"testing"
)

// The policy that the page is served with would stop it at the first of these, and only
// in a browser.
func TestThePageNamesNothingElsewhere(t *testing.T) {
	elsewhere := regexp.MustCompile(`(?i)(src|href)="(https?:)?//|style="|\son[a-z]+="|@import|url\(`)
	for _, name := range []string{"index.html", "page.css", "player.html", "player.css", "vote.html", "vote.css"} {
		text, err := fs.ReadFile(Files(), name)
		if err != nil {
			t.Fatal(err)
		}
		if found := elsewhere.Find(text); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}
