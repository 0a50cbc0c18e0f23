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
	maxLogins  = 100         // links, and also browsers; see secrets.evict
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

// Rights says which parts of the page a user sees. The nodes check each read and write themselves.
type Rights struct {
	// Console allows more than the browser of keys. The console shows what the node has read, and the
	// operations of all its users.
	Console bool
	// Readable returns the prefixes that the user may read in the keyspace with an ID, in order.
	Readable func(keyspace uint64) []string
}

// AllRights returns the rights of a user who may see everything.
func AllRights() Rights {
	return Rights{Console: true, Readable: func(uint64) []string { return []string{""} }}
}

type rightsKey struct{}

// rightsOf returns the rights that protect has added to a request.
func rightsOf(r *http.Request) Rights {
	rights, _ := r.Context().Value(rightsKey{}).(Rights)
	return rights
}

// login is a user, and a function that returns the user's current rights.
type login struct {
	user   string
	rights func(context.Context) (Rights, error)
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
		s.evict()
	}
	added := secret{l, rand.Text(), time.Now().Add(life)}
	*s = append(*s, added)
	return added.value
}

// evict removes the values that have expired, or else the oldest value of the user who has the most. So
// one user cannot end the logins of all others.
func (s *secrets) evict() {
	*s = slices.DeleteFunc(*s, func(known secret) bool { return !time.Now().Before(known.until) })
	if len(*s) < maxLogins {
		return
	}
	counts, most := make(map[string]int), 0
	for _, known := range *s {
		counts[known.user]++
		most = max(most, counts[known.user])
	}
	i := slices.IndexFunc(*s, func(known secret) bool { return counts[known.user] == most })
	*s = slices.Delete(*s, i, i+1)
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

// Link returns the path of a link for a user, whose name must not be empty. rights is called for each
// request, and returns an error once the user may not use the page any more.
func (l *Logins) Link(user string, rights func(context.Context) (Rights, error)) (path string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return "/open/" + l.links.add(login{user, rights}, LinkLife)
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

// user returns the user of the browser that has sent a request, and the user's rights. It ends the login
// of a user who may not use the page any more. If l is nil, everybody may, and there is no user.
func (l *Logins) user(r *http.Request) (string, Rights, error) {
	if l == nil {
		return "", AllRights(), nil
	}
	none := &store.Error{Code: store.Unauthenticated, Msg: "authentication required: open a login link"}
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return "", Rights{}, none
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.browsers.find(cookie.Value)
	if i < 0 {
		return "", Rights{}, none
	}
	known := l.browsers[i].login
	rights, err := known.rights(r.Context())
	if err != nil {
		l.browsers = slices.Delete(l.browsers, i, i+1)
		return "", Rights{}, err
	}
	return known.user, rights, nil
}

// protect serves only browsers with a login, and adds the user and the rights to the context of each
// request. If l is nil, it serves everybody.
func (l *Logins) protect(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	if l != nil {
		mux.HandleFunc("GET /open/{code}", l.open)
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		user, rights, err := l.user(r)
		if err != nil {
			l.refuse(w)
			return
		}
		ctx := context.WithValue(r.Context(), rightsKey{}, rights)
		next.ServeHTTP(w, r.WithContext(protocol.WithUser(ctx, user)))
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
<p>The page shows the keys that you may read. With --seeds and --certs kvctl reaches a cluster on other machines.</p>
</html>
`
