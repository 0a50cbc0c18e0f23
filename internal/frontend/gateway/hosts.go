package gateway

import (
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Hosts are the names of a server, besides localhost and IP addresses.
//
// A server that asks for no certificate, token or login must refuse requests to other names. With DNS
// rebinding, the name of another site resolves to this machine, and browsers then let the pages of that site
// use the server.
type Hosts []string

var hostName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.-]{0,253}$`)

// Check returns Invalid if one of the hosts is neither a name nor an IP address.
func (h Hosts) Check() error {
	for _, name := range h {
		if !hostName.MatchString(name) && net.ParseIP(name) == nil {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.80q is not a host name", name), Try: "--http-hosts kv.example.com, without a scheme, a port or a wildcard"}
		}
	}
	return nil
}

// Refuse returns Denied unless the Host header of a request names the server.
func (h Hosts) Refuse(header string) error {
	host := header
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	} else if len(host) > 2 && host[0] == '[' {
		host = host[1 : len(host)-1]
	}
	same := func(name string) bool {
		return name != "" && strings.EqualFold(strings.TrimSuffix(name, "."), strings.TrimSuffix(host, "."))
	}
	if net.ParseIP(host) != nil || same("localhost") || slices.ContainsFunc(h, same) {
		return nil
	}
	return &store.Error{
		Code: store.Denied, Msg: fmt.Sprintf("this server does not accept the host name %.80q", header),
		Try: "an IP address or localhost, or a node that was started with kvnode --http-hosts NAME",
	}
}
