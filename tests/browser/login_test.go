package browser

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/tests/internal/browsertest"
)

// The browser sends the cookie also if the link was clicked on a page of another site, and says how to get
// another link once the login has ended.
func TestLinkInABrowser(t *testing.T) {
	ctx := browser(t)
	w, removed := webuitest.WithLogins(t)
	for name, elsewhere := range map[string]bool{"typed": false, "clicked on another site": true} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			removed.Store(false)
			link := w.Link(removed)
			url := link
			if elsewhere {
				other := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
					out.Header().Set("Content-Type", "text/html")
					_, _ = io.WriteString(out, `<!doctype html><link rel="icon" href="data:,"><a href="`+link+`">open</a>`)
				}))
				defer other.Close()
				url = strings.Replace(other.URL, "127.0.0.1", "localhost", 1) + "/elsewhere"
			}
			opened := browsertest.Open(t, ctx, browsertest.Config{URL: url, Own: func(string) bool { return true }, Width: 1280, Height: 900, Scheme: "light"})
			p := &tab{Tab: opened, t: t, ctx: opened.Ctx}
			if elsewhere {
				p.press("a", "\r")
			}
			p.waitPath("/")
			if at := evaluate[string](p, `location.href`); at != "http://"+w.Addr+"/" {
				t.Errorf("the address is %s", at)
			}
			if cookies := evaluate[string](p, `document.cookie`); cookies != "" {
				t.Errorf("scripts read the cookie: %s", cookies)
			}
			removed.Store(true)
			for ended := false; !ended; { // evaluation fails while the browser reloads the page
				must(t, p.ctx.Err())
				text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](`document.body.innerText`))
				ended = err == nil && strings.Contains(text, "kvctl cluster page --at n1")
			}
		})
	}
}
