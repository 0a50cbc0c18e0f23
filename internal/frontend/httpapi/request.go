package httpapi

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/budget"
	"github.com/dialkv/dialkv/store"
)

const (
	bodyTime   = 15 * time.Second // for the body of a request to arrive
	maxTimeout = time.Minute      // of Kv-Timeout
	maxJSON    = 2 * store.MaxRequest

	maxDiscarded = 16 << 20 // bytes of a body that is not used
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

// prepare checks the name of the keyspace, if the route has one, and reads the headers that belong to dialkv.
func (c *call) prepare(named bool) error {
	if named {
		if err := store.CheckName("keyspace", c.keyspace.Name()); err != nil {
			return err
		}
	}
	c.session = c.client.NewSession()
	c.opts = append(c.opts, client.In(c.session))
	known := map[string]func(string) (client.Option, error){
		"Kv-Level": levelOption, "Kv-W": wOption, "Kv-Context": contextOption, "Kv-Timeout": timeoutOption, "Kv-Ttl": ttlOption,
		"Kv-Lease": c.leaseOption, "Kv-Session": c.sessionOption,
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
		c.opts = append(c.opts, set)
	}
	return nil
}

func (c *call) sessionOption(text string) (client.Option, error) {
	session, err := c.client.AdmitSession(c.Context(), text)
	if err != nil {
		return nil, misread(err, "Kv-Session", "that of an earlier answer, as it is, or none")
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
		return nil, invalid("the context of a GET", "Kv-Context: %.40q is no context", text)
	}
	return client.WithContext(context), nil
}

func timeoutOption(text string) (client.Option, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 || d > maxTimeout {
		return nil, invalid("Kv-Timeout: 2s", "Kv-Timeout: %.40q is no duration of up to %v", text, maxTimeout)
	}
	return client.WithTimeout(d), nil
}

func ttlOption(text string) (client.Option, error) {
	ttl, err := parseTTL("Kv-TTL", text)
	return client.WithTTL(ttl), err
}

// parseTTL returns a lifetime that is in a header or a field.
func parseTTL(name, text string) (time.Duration, error) {
	ttl, err := time.ParseDuration(text)
	if err != nil {
		return 0, invalid("30s, 5m, 24h", "%s: %.40q is no duration", name, text)
	}
	return ttl, store.CheckTTL(ttl)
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

// readUntil sets the deadline for the rest of the request. The zero time is none.
func (c *call) readUntil(t time.Time) {
	_ = http.NewResponseController(c.w).SetReadDeadline(t) // fails only in tests without a connection
}

// body returns the body of the request, which has up to limit bytes.
func (c *call) body(limit int64) ([]byte, error) {
	c.readUntil(time.Now().Add(bodyTime))
	var body bytes.Buffer
	_, err := io.CopyN(&body, c.Body, budget.Small)
	if err == nil {
		size := limit
		if c.ContentLength >= 0 {
			size = min(limit, c.ContentLength)
		}
		account, ok := c.hold(size, (*call).readUntil)
		if !ok {
			return nil, budget.Refused()
		}
		_, err = io.Copy(&body, io.LimitReader(c.Body, limit+1-budget.Small))
		account.Close()
	}
	switch {
	case err != nil && !errors.Is(err, io.EOF): // io.EOF: the body is small
		c.Body = http.NoBody // nothing more will arrive
		return nil, invalid("the request again", "the body did not arrive completely: %v", err)
	case int64(body.Len()) > limit:
		return nil, &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the body has more than %d bytes", limit), Try: "a smaller value, or several requests"}
	}
	c.readUntil(time.Time{}) // the server would cancel the call at the deadline
	return body.Bytes(), nil
}

// discardBody reads what is left of the body. Many clients read an answer only after they have sent
// everything. If the server closed the connection before that, they would not see the answer.
func (c *call) discardBody() {
	if c.Body == http.NoBody || c.Header.Get("Expect") != "" { // who expects to be asked for the body reads the answer first
		return
	}
	c.readUntil(time.Now().Add(bodyTime))
	_, _ = io.CopyN(io.Discard, c.Body, maxDiscarded) // the answer is sent in any case
}

// Escapes in JSON: those that are complete, and halves of characters that need two.
var (
	escapes = regexp.MustCompile(`\\\\|\\u[dD][89abAB]..\\u[dD][c-fC-F]..`)
	half    = regexp.MustCompile(`\\u[dD][89a-fA-F]`)
)

// decode reads a body that is one JSON object without unknown fields and without text that is not Unicode,
// which package json would replace.
func (c *call) decode(in any) error {
	if kind, _, err := mime.ParseMediaType(c.Header.Get("Content-Type")); err != nil || kind != "application/json" {
		return invalid("the header Content-Type: application/json", "the body is %.80q, and must be JSON", c.Header.Get("Content-Type"))
	}
	body, err := c.body(maxJSON)
	if err != nil {
		return err
	}
	if !utf8.Valid(body) || half.Match(body) && half.Match(escapes.ReplaceAll(body, nil)) {
		return invalid("value_base64", "the body has text that is not Unicode")
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(in); err != nil {
		return explainJSON(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return invalid("one JSON object", "something follows the JSON object")
	}
	return checkFields(json.NewDecoder(bytes.NewReader(body)))
}

// checkFields returns an error if the next value has a field twice, in capitals, or with null: package json
// accepts these. The value must be valid and not nested deeply.
func checkFields(d *json.Decoder) error {
	start, _ := d.Token()
	if start == nil {
		return invalid("to leave the field out", "the body has a null")
	}
	if start != json.Delim('{') && start != json.Delim('[') {
		return nil
	}
	names := make(map[json.Token]bool)
	for d.More() {
		if start == json.Delim('{') {
			name, _ := d.Token()
			if names[name] {
				return invalid("one of them", "the field %q is there twice", name)
			}
			if strings.ContainsFunc(fmt.Sprint(name), func(r rune) bool { return unicode.IsUpper(r) || r > unicode.MaxASCII }) {
				return explainJSON(fmt.Errorf("json: unknown field %q", name))
			}
			names[name] = true
		}
		if err := checkFields(d); err != nil {
			return err
		}
	}
	_, _ = d.Token() // the end of the object or array
	return nil
}

// explainJSON returns a sentence that names the field.
func explainJSON(err error) error {
	const try = "the schema in /v1/openapi.yaml"
	var wrong *json.UnmarshalTypeError
	if errors.As(err, &wrong) && wrong.Field != "" {
		return invalid(try, "the field %q must be %s, not %s", wrong.Field, kindOf(wrong.Type), wrong.Value)
	} else if errors.As(err, &wrong) {
		return invalid(try, "the body must be %s, not %s", kindOf(wrong.Type), wrong.Value)
	}
	if field, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		return invalid(try, "the field %s is not known", field)
	}
	return invalid(try, "the body is not JSON: %v", err)
}

func kindOf(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Int64:
		return "an integer"
	case reflect.Uint64:
		return "an integer of at least 0"
	case reflect.Slice:
		return "an array"
	}
	return "an object"
}

// bytesOf returns a value that is in one of two fields, as text or in base64. It is nil if both are
// missing.
func bytesOf(field string, text, encoded *string) ([]byte, error) {
	switch {
	case text != nil && encoded != nil:
		return nil, invalid("one of them", "the fields %q and %q exclude each other", field, field+"_base64")
	case text != nil:
		return []byte(*text), nil
	case encoded == nil:
		return nil, nil
	}
	b, err := base64.StdEncoding.DecodeString(*encoded)
	if err != nil {
		return nil, invalid("standard base64 with padding", "the field %q is not base64", field+"_base64")
	}
	return b, nil
}
