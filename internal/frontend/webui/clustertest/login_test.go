package clustertest

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// fetch sends a request without following redirects, and returns the response with its body closed.
func fetch(t *testing.T, jar http.CookieJar, method, url string) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(`{"do":"heal"}`))
	must(t, err)
	r.Header.Set("Content-Type", "application/json")
	c := http.Client{Jar: jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := c.Do(r)
	must(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp, string(body)
}

func TestLinkOpensThePageOnce(t *testing.T) {
	t.Parallel()
	w, removed := webuitest.WithLogins(t)
	jar, err := cookiejar.New(nil)
	must(t, err)
	link := w.Link(removed)
	if resp, _ := fetch(t, nil, http.MethodHead, link); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("a HEAD request is answered %d", resp.StatusCode)
	}
	resp, _ := fetch(t, jar, http.MethodGet, link)
	if resp.StatusCode != http.StatusSeeOther || resp.Header.Get("Location") != "/" || len(resp.Cookies()) != 1 {
		t.Fatalf("the link is answered %d %v", resp.StatusCode, resp.Header)
	}
	c := resp.Cookies()[0]
	if !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Path != "/" || c.Secure || c.Domain != "" || c.MaxAge <= 0 || len(c.Value) < 26 {
		t.Errorf("the cookie is %v", c)
	}
	if resp, _ := fetch(t, nil, http.MethodGet, link); resp.StatusCode != http.StatusUnauthorized || len(resp.Cookies()) > 0 {
		t.Errorf("the second time the link is answered %d", resp.StatusCode)
	}
	forged, err := cookiejar.New(nil)
	must(t, err)
	c.Value = strings.Repeat("A", len(c.Value))
	forged.SetCookies(resp.Request.URL, []*http.Cookie{c})
	for _, path := range []string{"GET /", "GET /page.js", "GET /api/events", "GET /api/record", "POST /api/links", "GET /lesson/cap/", "GET /nothing", "GET /open/x"} {
		method, path, _ := strings.Cut(path, " ")
		for _, jar := range []http.CookieJar{nil, forged} {
			if resp, body := fetch(t, jar, method, "http://"+w.Addr+path); resp.StatusCode != http.StatusUnauthorized || !strings.Contains(body, "kvctl cluster page --at n1") {
				t.Errorf("%s %s without a login: %d %s", method, path, resp.StatusCode, body)
			}
		}
	}
	for _, path := range []string{"GET /", "GET /page.js", "POST /api/links"} {
		method, path, _ := strings.Cut(path, " ")
		if resp, body := fetch(t, jar, method, "http://"+w.Addr+path); resp.StatusCode != http.StatusOK {
			t.Errorf("%s %s with a login: %d %s", method, path, resp.StatusCode, body)
		}
	}
}

func TestLoginEndsWithTheRightsOfItsUser(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	w, removed := webuitest.WithLogins(t)
	jar, err := cookiejar.New(nil)
	must(t, err)
	fetch(t, jar, http.MethodGet, w.Link(removed))
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+w.Addr+"/api/events", nil)
	must(t, err)
	resp, err := (&http.Client{Jar: jar}).Do(r)
	must(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("the stream is answered %d", resp.StatusCode)
	}
	removed.Store(true)
	if _, err := io.Copy(io.Discard, resp.Body); err != nil { // until the server ends it
		t.Error(err)
	}
	removed.Store(false) // a later user of the same name
	if resp, _ := fetch(t, jar, http.MethodGet, "http://"+w.Addr+"/"); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("the cookie of a removed user is answered %d", resp.StatusCode)
	}
}

func TestLinksAndLoginsExpire(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		logins := webui.NewLogins("n1")
		h := webui.New(webui.Config{Logins: logins}).Handler()
		get := func(path string, cookies ...*http.Cookie) *http.Response {
			r := httptest.NewRequest(http.MethodGet, "http://127.0.0.1:7070"+path, nil)
			for _, c := range cookies {
				r.AddCookie(c)
			}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Result()
		}
		all := func(context.Context) (webui.Rights, error) { return webui.AllRights(), nil }
		link := func() string { return logins.Link("alice", all) }
		late, early := link(), link()
		time.Sleep(webui.LinkLife - time.Second)
		cookies := get(early).Cookies()
		if len(cookies) != 1 || get("/", cookies...).StatusCode != http.StatusOK {
			t.Fatalf("the link does not open the page: %v", cookies)
		}
		time.Sleep(time.Second)
		if got := get(late).StatusCode; got != http.StatusUnauthorized {
			t.Errorf("a link that has expired is answered %d", got)
		}
		time.Sleep(time.Duration(cookies[0].MaxAge) * time.Second)
		if got := get("/", cookies...).StatusCode; got != http.StatusUnauthorized {
			t.Errorf("a cookie that has expired is answered %d", got)
		}
		ofBob, first := logins.Link("bob", all), link()
		for range 100 {
			link()
		}
		if got := get(first).StatusCode; got != http.StatusUnauthorized {
			t.Errorf("the oldest of 101 links is answered %d", got)
		}
		if got := get(ofBob).StatusCode; got != http.StatusSeeOther {
			t.Errorf("after 101 links of alice, that of bob is answered %d", got)
		}
	})
}
