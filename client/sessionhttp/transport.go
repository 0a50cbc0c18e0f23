package sessionhttp

import (
	"errors"
	"io"
	"net/http"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// Transport returns a RoundTripper that sends the session of a request's context and joins the
// returned one: the header before RoundTrip returns, the trailer when the body was read to its end.
// base sends the requests; http.DefaultTransport if nil. Requests without a session are not
// changed.
//
// Each of several concurrent requests sends the session as it was at its start. Use it for services
// of the same cluster only. If a service returns a token that is broken or of another cluster, the
// request returns an error and the session does not change.
func (c *Carrier) Transport(base http.RoundTripper) http.RoundTripper {
	if base == nil {
		base = http.DefaultTransport
	}
	return &transport{client: c.client, base: base}
}

type transport struct {
	client *client.Client
	base   http.RoundTripper
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	session := t.client.SessionOf(r.Context())
	if session == nil {
		return t.base.RoundTrip(r)
	}
	sent := r.Clone(r.Context())
	sent.Header.Del(Header)
	_ = t.client.Shorten(r.Context(), session) // after an error the receiver refuses the token
	if tok := session.Token(); tok != "" {
		sent.Header.Set(Header, tok)
	}
	response, err := t.base.RoundTrip(sent)
	if err != nil {
		return response, err
	}
	if err := join(session, response.Header); err != nil {
		_ = response.Body.Close() // nobody reads it
		return nil, err
	}
	if response.Body != http.NoBody && response.StatusCode != http.StatusSwitchingProtocols {
		response.Body = &body{ReadCloser: response.Body, response: response, session: session}
	}
	return response, nil
}

// join adds the token and the error of a header or a trailer to the session.
func join(session *client.Session, h http.Header) error {
	if code := h.Get(Error); code != "" {
		session.JoinErr(&store.Error{Code: store.Code(code), Node: h.Get(ErrorNode), Msg: "another service rejected the session"})
	}
	err := session.Join(h.Get(Header))
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	e.Op, e.Msg = "session", "the token in the response cannot be merged into the session: "+e.Msg
	return e
}

// body joins the trailer at its end.
type body struct {
	io.ReadCloser
	response *http.Response
	session  *client.Session
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, io.EOF) {
		if failed := join(b.session, b.response.Trailer); failed != nil {
			return n, failed
		}
	}
	return n, err
}
