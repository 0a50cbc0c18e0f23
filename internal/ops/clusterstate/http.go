package clusterstate

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"strings"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

// Secured is a Cluster whose nodes have certificates. TLS returns the settings for connections to them,
// or nil.
type Secured interface{ TLS() *tls.Config }

// TLS returns the settings for connections to the nodes of a cluster, or nil if they have no
// certificates.
func TLS(c Cluster) *tls.Config {
	if s, ok := c.(Secured); ok {
		return s.TLS()
	}
	return nil
}

// Get requests a path of a node's --admin address, as the node reports it: HOST:PORT, or
// https://HOST:PORT if it uses TLS. The node then needs a certificate that cfg accepts. The caller closes
// the body of the response.
func Get(ctx context.Context, cfg *tls.Config, admin, path string) (*http.Response, error) {
	client, url := http.DefaultClient, "http://"+admin+path
	if strings.HasPrefix(admin, "https://") {
		if cfg == nil {
			return nil, &store.Error{Code: store.Unauthenticated, Msg: admin + " uses TLS, and no CA is known", Try: "--certs DIR"}
		}
		url, client = admin+path, &http.Client{Transport: &http.Transport{
			DisableKeepAlives: true,
			DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				var d net.Dialer
				raw, err := d.DialContext(ctx, network, addr)
				if err != nil {
					return nil, err
				}
				return certs.Secure(ctx, raw, cfg, "")
			},
		}}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "text/plain")
	req.Close = true
	return client.Do(req)
}
