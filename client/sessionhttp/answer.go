package sessionhttp

import (
	"context"
	"net/http"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// answer is an http.ResponseWriter that adds the session.
type answer struct {
	http.ResponseWriter
	session *client.Session
	carrier *Carrier      // if it sets a cookie
	request *http.Request // the same
	head    bool          // to a request that wants no body

	begun bool
	told  string // the token in the header or the cookie
}

func (a *answer) WriteHeader(status int) {
	if status >= 200 || status == http.StatusSwitchingProtocols {
		a.begin(status)
	}
	a.ResponseWriter.WriteHeader(status)
}

func (a *answer) Write(b []byte) (int, error) {
	a.begin(http.StatusOK)
	return a.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (a *answer) Flush() {
	a.begin(http.StatusOK)
	_ = http.NewResponseController(a.ResponseWriter).Flush() // where it is not supported nothing is
}

// Unwrap implements the interface of http.ResponseController.
func (a *answer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

// begin adds the token to the header before that is sent.
func (a *answer) begin(status int) {
	if a.begun {
		return
	}
	a.begun = true
	a.tell()
	body := status >= 200 && status != http.StatusNoContent && status != http.StatusNotModified && !a.head
	if h := a.Header(); a.carrier == nil && body && h.Get("Content-Length") == "" {
		h["Trailer"] = append(h["Trailer"], Header, Error, ErrorNode)
	}
}

// tell sets the current token in the header or a cookie.
func (a *answer) tell() {
	a.tellError()
	a.told = a.token()
	if a.carrier != nil {
		a.carrier.set(a.ResponseWriter, a.request, a.told)
	} else if a.told != "" {
		a.Header().Set(Header, a.told)
	}
}

// tellError sets why the session was refused, if it was.
func (a *answer) tellError() {
	if e := store.AsError(a.session.Err()); e != nil {
		a.Header().Set(Error, string(e.Code))
		if e.Node != "" {
			a.Header().Set(ErrorNode, e.Node)
		}
	}
}

// token returns the token with which the sender of the request goes on.
func (a *answer) token() string {
	if a.carrier != nil && a.session.Err() != nil && !a.session.Outdated() {
		// The request may have used up its time. After an error the next request tries again.
		_, _ = a.carrier.client.GiveUp(context.WithoutCancel(a.request.Context()), a.session)
	}
	if a.session.Outdated() { // whoever keeps its token would be refused for ever
		return ""
	}
	return a.session.Token()
}

// end passes on what the handler did after the first byte, when it has returned.
func (a *answer) end() {
	switch {
	case !a.begun:
		a.tell() // the server writes the header
	case a.carrier == nil:
		a.tellError()
		if tok := a.token(); tok != "" {
			a.Header().Set(Header, tok)
		}
	case a.session.Err() != nil:
		a.carrier.late.add(a.told, a.token())
	}
}
