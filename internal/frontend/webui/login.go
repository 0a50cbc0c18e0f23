package webui

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"html"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/store"
)

const (
	// LinkLife is how long a link can be opened.
	LinkLife = 5 * time.Minute

	loginLife  = 12 * time.Hour
	maxLogins  = 100         // links, and also browsers; the oldest ends for a new one
	loginCheck = time.Second // interval at which an event stream checks the rights of its user
)

// Logins lets users open a page. A user gets a link that works once, and the browser that opens it gets
// a cookie. The page then acts for that user. A process that starts again knows no cookies.
type Logins struct {
	node string // for the help

	mu              sync.Mutex
	links, browsers secrets
}

// NewLogins returns the logins of the page of a node.
func NewLogins(node string) *Logins { return &Logins{node: node} }

// login is a user, and a function that returns an error once the user may not use the page any more.
type login struct {
	user    string
	allowed func(context.Context) error
}

// secret is a random value that belongs to a user for a limited time.
type secret struct {
	login
	value string
	until time.Time
}

// secrets are in order, the oldest first.
type secrets []secret

// add returns a new value for a user.
func (s *secrets) add(l login, life time.Duration) string {
	if len(*s) >= maxLogins {
		*s = slices.Delete(*s, 0, 1)
	}
	added := secret{l, rand.Text(), time.Now().Add(life)}
	*s = append(*s, added)
	return added.value
}

// find returns the index of a value that is valid, or -1. It takes the same time whatever part of a
// value is right.
func (s secrets) find(value string) int {
	found := -1
	for i, known := range s {
		if subtle.ConstantTimeCompare([]byte(known.value), []byte(value)) == 1 && time.Now().Before(known.until) {
			found = i
		}
	}
	return found
}

// Link returns the path of a link for a user, whose name must not be empty. allowed returns an error
// once the user may not use the page any more.
func (l *Logins) Link(user string, allowed func(context.Context) error) (path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return "/open/" + l.links.add(login{user, allowed}, LinkLife)
}

// open exchanges the code of a link for a cookie, and redirects to the page.
func (l *Logins) open(w http.ResponseWriter, r *http.Request) {
	value, ok := l.redeem(r)
	if !ok {
		l.refuse(w)
		return
	}
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(r), Value: value, Path: "/", MaxAge: int(loginLife / time.Second),
		HttpOnly: true, SameSite: http.SameSiteStrictMode, Secure: r.TLS != nil,
	})
	if r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		w.Header().Set("Refresh", "0; url=/") // after a redirect from another site the browser would not send the cookie
		return
	}
	http.Redirect(w, r, "/", http.StatusSeeOther)
}

// redeem returns the value of a new cookie for the code in the path. The code is then invalid.
func (l *Logins) redeem(r *http.Request) (cookie string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.links.find(r.PathValue("code"))
	if i < 0 || r.Method != http.MethodGet { // a HEAD request only looks
		return "", false
	}
	user := l.links[i].login
	l.links = slices.Delete(l.links, i, i+1)
	return l.browsers.add(user, loginLife), true
}

// cookieName returns the name of the cookie. Browsers send cookies to all ports of a host, so the name
// has the port that the browser uses.
func cookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(r.Host) // there is none at the default port
	return "dialkv" + port
}

// user returns the user of the browser that has sent a request. It ends the login of a user who may not
// use the page any more. If l is nil, everybody may, and there is no user.
func (l *Logins) user(r *http.Request) (string, error) {
	if l == nil {
		return "", nil
	}
	none := &store.Error{Code: store.Unauthenticated, Msg: "the browser has not opened a link to this page"}
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return "", none
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.browsers.find(cookie.Value)
	if i < 0 {
		return "", none
	}
	known := l.browsers[i].login
	if err := known.allowed(r.Context()); err != nil {
		l.browsers = slices.Delete(l.browsers, i, i+1)
		return "", err
	}
	return known.user, nil
}

// protect serves only browsers with a login, and adds the user to the context of each request. If l is
// nil, it returns next.
func (l *Logins) protect(next http.Handler) http.Handler {
	if l == nil {
		return next
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /open/{code}", l.open)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		user, err := l.user(r)
		if err != nil {
			l.refuse(w)
			return
		}
		next.ServeHTTP(w, r.WithContext(protocol.WithUser(r.Context(), user)))
	})
	return mux
}

// refuse answers with a page that says how to get a link.
func (l *Logins) refuse(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(http.StatusUnauthorized)
	fmt.Fprintf(w, refusal, html.EscapeString(l.node)) // the browser may have disconnected
}

const refusal = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<title>dialkv</title>
<h1>This page opens through a link</h1>
<p>Print one, and open it within five minutes. It works once:</p>
<pre>kvctl cluster page --at %s</pre>
<p>You need the rights read and admin to everything. With --seeds and --certs kvctl reaches a cluster on other machines.</p>
</html>
`
