package transport

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"time"
)

// A node closes a connection when the client's certificate expires, and a write that is then in progress may end with
// Unknown. So calls move to new connections before that, as soon as there is a renewed certificate.

// renewalMargin is how long before its certificate expires a connection is replaced. It allows for clock skew and for
// long calls.
const renewalMargin = time.Hour

// certificateOf returns the certificate that a client with these settings shows, or nil if that is not known.
func certificateOf(cfg *tls.Config) *x509.Certificate {
	if len(cfg.Certificates) == 0 {
		return nil
	}
	return cfg.Certificates[0].Leaf
}

// superseded reports whether the certificate of a connection expires soon, and the client has a later one.
func (p *Pool) superseded(cc *Conn) bool {
	shown := cc.shown.Load()
	if shown == nil || time.Until(shown.NotAfter) > renewalMargin {
		return false
	}
	current := certificateOf(p.cfg.TLS())
	return current != nil && current.NotAfter.After(shown.NotAfter)
}

// retireIfSuperseded takes a superseded connection out of use, so that the next call dials. The connection stays open for
// its calls and watches, until the node closes it.
func (p *Pool) retireIfSuperseded(e Endpoint) {
	p.mu.Lock()
	cc := p.open[e]
	p.mu.Unlock()
	if cc == nil || !p.superseded(cc) { // it may read files, so mu is not held
		return
	}
	var expired []*Conn
	p.mu.Lock()
	if p.open[e] == cc {
		delete(p.open, e)
		p.retired = slices.DeleteFunc(p.retired, func(old *Conn) bool {
			over := time.Now().After(old.shown.Load().NotAfter)
			if over {
				expired = append(expired, old)
			}
			return over
		})
		p.retired = append(p.retired, cc)
	}
	p.mu.Unlock()
	for _, old := range expired {
		_ = old.Close() // fails only if it was closed before
	}
}
