// Package httpapitest holds the answers of the HTTP API against its OpenAPI document.
package httpapitest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/dialkv/dialkv/internal/frontend/httpapi"
)

var document = sync.OnceValues(func() (*openapi3.T, error) {
	doc, err := openapi3.NewLoader().LoadFromData(httpapi.Document)
	if err == nil {
		err = doc.Validate(context.Background())
	}
	return doc, err
})

func load(t testing.TB) *openapi3.T {
	t.Helper()
	doc, err := document()
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

// checked is a RoundTripper that fails the test if the document does not describe an answer.
type checked struct {
	t    testing.TB
	next http.RoundTripper
}

// Transport returns a RoundTripper that checks each answer, and each request that was accepted.
func Transport(t testing.TB, next http.RoundTripper) http.RoundTripper { return checked{t, next} }

func (c checked) RoundTrip(r *http.Request) (*http.Response, error) {
	var sent []byte
	if r.Body != nil {
		var err error
		if sent, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(sent))
	}
	resp, err := c.next.RoundTrip(r)
	if err != nil || resp.Header.Get("Content-Type") == "text/event-stream" {
		return resp, err
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if err := resp.Body.Close(); err != nil {
		return nil, err
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	again := r.Clone(r.Context())
	again.Body = io.NopCloser(bytes.NewReader(sent))
	c.check(again, resp, body)
	return resp, nil
}

var keyPath = regexp.MustCompile(`^/v1/keyspaces/([^/]*)(/[a-z]+)?(/.*)?$`)

// pathOf returns the path of the document for a request, and its parameters.
func pathOf(r *http.Request) (string, map[string]string) {
	m := keyPath.FindStringSubmatch(r.URL.EscapedPath())
	if m == nil {
		return r.URL.EscapedPath(), nil
	}
	path, params := "/v1/keyspaces/{keyspace}"+m[2], map[string]string{"keyspace": m[1]}
	name := cmp.Or(map[string]string{"/leases": "lease", "/locks": "name"}[m[2]], "key")
	if m[3] != "" {
		path, params[name] = path+"/{"+name+"}", m[3][1:]
	}
	return path, params
}

func (c checked) check(r *http.Request, resp *http.Response, body []byte) {
	c.t.Helper()
	doc := load(c.t)
	path, params := pathOf(r)
	item := doc.Paths.Value(path)
	if item != nil && item.Head == nil && item.Get != nil && (r.Method == http.MethodHead || r.Method == http.MethodGet && conditional(r)) {
		return // the document says once that every GET may be a HEAD, and may have conditions
	}
	if r.Method == http.MethodPut {
		r.Header.Set("Content-Type", "application/octet-stream") // the API ignores it
	}
	if item == nil || item.GetOperation(r.Method) == nil {
		if resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusMethodNotAllowed {
			c.t.Errorf("%s %s is answered %d and not in the document", r.Method, r.URL, resp.StatusCode)
		}
		if r.Method != http.MethodHead {
			Schema(c.t, "Problem", body)
		}
		return
	}
	request := &openapi3filter.RequestValidationInput{
		Request: r, PathParams: params, Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc},
		Route: &routers.Route{Spec: doc, Path: path, PathItem: item, Method: r.Method, Operation: item.GetOperation(r.Method)},
	}
	if resp.StatusCode < 300 {
		if err := openapi3filter.ValidateRequest(r.Context(), request); err != nil {
			c.t.Errorf("%s %s was accepted, and the document refuses it: %.600s", r.Method, r.URL, err.Error())
		}
		c.checkParameters(r, request.Route)
	}
	answer := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: request, Status: resp.StatusCode, Header: resp.Header,
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	}
	if err := openapi3filter.ValidateResponse(r.Context(), answer.SetBodyBytes(body)); err != nil {
		c.t.Errorf("%s %s: the document does not describe the answer %d %.300s: %.600s", r.Method, r.URL, resp.StatusCode, body, err.Error())
		return
	}
	responses := request.Route.Operation.Responses
	declared := cmp.Or(responses.Status(resp.StatusCode), responses.Default()).Value.Headers
	for name := range resp.Header {
		known := slices.ContainsFunc(slices.Collect(maps.Keys(declared)), func(n string) bool { return strings.EqualFold(n, name) })
		if ours(name) && !known {
			c.t.Errorf("%s %s: the document lacks the header %s of the answer %d", r.Method, r.URL, name, resp.StatusCode)
		}
	}
}

func conditional(r *http.Request) bool {
	return r.Header.Get("If-Match") != "" || r.Header.Get("If-None-Match") != ""
}

func ours(header string) bool {
	return strings.HasPrefix(header, "Kv-") || strings.EqualFold(header, "ETag") || header == "Retry-After"
}

// checkParameters fails the test if an accepted request has a parameter that is not declared.
func (c checked) checkParameters(r *http.Request, route *routers.Route) {
	c.t.Helper()
	declared := func(in, name string) bool {
		return slices.ContainsFunc(slices.Concat(route.PathItem.Parameters, route.Operation.Parameters), func(p *openapi3.ParameterRef) bool {
			return p.Value.In == in && strings.EqualFold(p.Value.Name, name)
		})
	}
	for name := range r.URL.Query() {
		if !declared("query", name) {
			c.t.Errorf("%s %s: the document lacks the parameter %s", r.Method, r.URL, name)
		}
	}
	for name := range r.Header {
		if (strings.HasPrefix(name, "Kv-") || name == "If-Match" || name == "If-None-Match") && !declared("header", name) {
			c.t.Errorf("%s %s: the document lacks the header %s", r.Method, r.URL, name)
		}
	}
}

// Schema fails the test if JSON does not match a schema of the document.
func Schema(t testing.TB, name string, text []byte) {
	t.Helper()
	var value any
	if err := json.Unmarshal(text, &value); err != nil {
		t.Errorf("%.300s is no %s: %.600s", text, name, err.Error())
		return
	}
	if err := load(t).Components.Schemas[name].Value.VisitJSON(value, openapi3.EnableJSONSchema2020()); err != nil {
		t.Errorf("%.300s is no %s: %.600s", text, name, err.Error())
	}
}
