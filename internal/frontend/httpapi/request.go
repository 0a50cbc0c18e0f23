package httpapi

import (
	"encoding/base64"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// Values of Kv-Timeout.
const (
	defaultTimeout = 2 * time.Second // as in the node's client
	maxTimeout     = time.Minute
)

func invalid(try, format string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: try}
}

// misread returns an error that names the header, if err says that its token is Invalid. Other errors are
// returned unchanged.
func misread(err error, header, try string) error {
	if e := store.AsError(err); err != nil && e.Code == store.Invalid {
		return invalid(try, "%s: %s", header, e.Msg)
	}
	return err
}

// prepare checks the name of the keyspace, if the route has one, and reads the headers.
func (c *call) prepare(route string) (err error) {
	if strings.Contains(route, "{keyspace}") {
		if err := contract.CheckName("keyspace", c.keyspace.Name()); err != nil {
			return err
		}
	}
	if c.isRead() {
		c.conditions, err = readConditions(c.Header)
	} else if c.conditions, err = writeConditions(c.Header); c.conditions.given() && !strings.HasSuffix(route, "/keys/{key...}") {
		err = invalid(`the request without them; a transaction has its conditions in "if"`, "If-Match and If-None-Match apply only to writes of one key")
	}
	if err != nil {
		return err
	}
	if strings.HasSuffix(route, "/keys/{key...}") && takesBody(route, c.Method) {
		if err := refuseEmptyExpiry(c.Header); err != nil {
			return err
		}
	}
	return c.readOptions()
}

// refuseEmptyExpiry returns Invalid if a header that makes a key expire is empty. Other empty headers count as absent.
func refuseEmptyExpiry(h http.Header) error {
	if h.Get("Kv-TTL") != "" || h.Get("Kv-Lease") != "" {
		return nil
	}
	for _, name := range []string{"Kv-TTL", "Kv-Lease"} {
		if len(h.Values(name)) > 0 {
			return invalid("a value, or the request without "+name, "the header %s is empty, so the key might never expire", name)
		}
	}
	return nil
}

// readOptions reads the headers that belong to dialkv.
func (c *call) readOptions() error {
	c.session = c.client.NewSession()
	c.opts = append(c.opts, client.In(c.session))
	known := map[string]func(string) (client.Option, error){
		"Kv-Level": levelOption, "Kv-W": wOption, "Kv-Context": contextOption, "Kv-Timeout": c.timeoutOption, "Kv-Ttl": ttlOption,
		"Kv-Keep-Ttl": keepTTLOption, "Kv-Lease": c.leaseOption, "Kv-Session": c.sessionOption,
	}
	for name, values := range c.Header {
		if !strings.HasPrefix(name, "Kv-") || len(values) == 1 && values[0] == "" {
			continue
		}
		option, ok := known[name]
		switch {
		case !ok:
			return invalid(strings.Join(slices.Sorted(maps.Keys(known)), ", "), "the header %.40q is not known", name)
		case len(values) > 1:
			return invalid("one "+name, "the header %s was given %d times", name, len(values))
		}
		set, err := option(values[0])
		if err != nil {
			return err
		}
		if set != nil {
			c.opts = append(c.opts, set)
		}
	}
	return nil
}

func (c *call) sessionOption(text string) (client.Option, error) {
	session, err := c.client.AdmitSession(c.Context(), text)
	if err != nil {
		return nil, misread(err, "Kv-Session", "the unchanged value from an earlier response, or none")
	}
	c.session = session
	return client.In(session), nil
}

func levelOption(text string) (client.Option, error) {
	level, bound, err := store.ParseLevelBound(text)
	if bound > 0 {
		return client.Bounded(bound), err
	}
	return client.At(level), err
}

func wOption(text string) (client.Option, error) {
	w, err := store.ParseW(text)
	return client.WithW(w), err
}

func contextOption(text string) (client.Option, error) {
	context, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(context) == 0 {
		return nil, invalid("the context of a GET", "Kv-Context: %.40q is not a valid context", text)
	}
	return client.WithContext(context), nil
}

func (c *call) timeoutOption(text string) (client.Option, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxTimeout {
		return nil, invalid("Kv-Timeout: 2s", "Kv-Timeout: %.40q is not a duration of up to %v", text, maxTimeout)
	}
	c.timeout = d
	return client.WithTimeout(d), nil
}

func ttlOption(text string) (client.Option, error) {
	ttl, err := parseTTL("Kv-TTL", text, contract.CheckKeyTTL)
	return client.WithTTL(ttl), err
}

// keepTTLOption returns nil for false, which is the default.
func keepTTLOption(text string) (client.Option, error) {
	keep, err := strconv.ParseBool(text)
	switch {
	case err != nil:
		return nil, invalid("Kv-Keep-TTL: true", "Kv-Keep-TTL: %.40q is neither true nor false", text)
	case keep:
		return client.KeepTTL(), nil
	}
	return nil, nil
}

// parseTTL returns a lifetime that is in a header or a field. check has the limits of a key or of a lease.
func parseTTL(name, text string, check func(time.Duration) error) (time.Duration, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil {
		return 0, invalid("30s, 5m, 24h", "%s: %.40q is not a duration", name, text)
	}
	return ttl, check(ttl)
}

func (c *call) leaseOption(text string) (client.Option, error) {
	id, err := parseLease(text)
	return client.WithLease(c.keyspace.Lease(c.key, id)), err
}

// parseLease returns the ID of a lease.
func parseLease(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 64)
	if err != nil || id == 0 {
		return 0, invalid("the \"lease\" that POST /v1/keyspaces/KEYSPACE/leases has returned", "%.40q is not the ID of a lease", text)
	}
	return id, nil
}

// accepts returns the weight that the Accept header gives to a media type (RFC 9110, section 12.4.2), or 0 if
// it does not name the type. Wildcards do not count, because they express no preference.
func (c *call) accepts(kind string) (weight float64) {
	for member := range strings.SplitSeq(strings.Join(c.Header.Values("Accept"), ","), ",") {
		if name, params, _ := mime.ParseMediaType(member); name == kind {
			q, err := strconv.ParseFloat(params["q"], 64)
			if err != nil {
				q = 1
			}
			weight = max(weight, q)
		}
	}
	return weight
}

// parameters reads the parameters of a URL's query, and keeps the first error.
type parameters struct {
	values url.Values
	err    error
}

// parameters returns the parameters of the request, which may only have the known names.
func (c *call) parameters(known ...string) *parameters {
	values, err := url.ParseQuery(c.URL.RawQuery)
	if err != nil {
		err = invalid("names and values with escapes, such as %2F", "the parameters cannot be read: %v", err)
	}
	for name, list := range values {
		switch {
		case !slices.Contains(known, name):
			err = invalid(strings.Join(known, ", "), "the parameter %.80q is not known", name)
		case len(list) > 1:
			err = invalid("one "+name, "the parameter %q was given %d times", name, len(list))
		}
	}
	return &parameters{values, err}
}

func (p *parameters) text(name string) string { return p.values.Get(name) }

// number returns a parameter, or otherwise if it is missing.
func (p *parameters) number(name string, otherwise uint64) uint64 {
	if !p.values.Has(name) {
		return otherwise
	}
	n, err := strconv.ParseUint(p.text(name), 10, 63)
	if err != nil && p.err == nil {
		p.err = invalid(name+"=100", "the parameter %q must be a number, not %.40q", name, p.text(name))
	}
	return n
}

func (p *parameters) flag(name string) bool {
	if !p.values.Has(name) {
		return false
	}
	yes, err := strconv.ParseBool(p.text(name))
	if err != nil && p.err == nil {
		p.err = invalid(name+"=true", "the parameter %q must be true or false, not %.40q", name, p.text(name))
	}
	return yes
}
