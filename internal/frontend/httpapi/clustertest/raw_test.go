package clustertest

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

func TestRawURLReturnsWhatWasPut(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	a.Create(clienttest.Keyspace{Name: "latest", Mode: store.AP})
	for _, keyspace := range []string{"orders", "many", "latest"} {
		for _, c := range []struct{ query, accept, value string }{
			{"?raw", "", strings.Repeat("v", store.MaxValue)},
			{"?raw", "application/json", `{"incr":1}`},
			{"?raw=", "*/*", "\xff\x00\r\n"},
			{"?raw=true", "text/plain", ""},
		} {
			url := "/keyspaces/" + keyspace + "/keys/state" + c.query
			a.want(a.do("", "GET", url), 404)
			a.want(a.do(c.value, "PUT", url, "Content-Type: application/json"), 200)
			if got := a.do("", "GET", url, "Accept: "+c.accept); got.status != 200 || got.text != c.value {
				t.Errorf("%s with Accept %q: got %d %.60q, want %.60q", url, c.accept, got.status, got.text, c.value)
			}
			a.want(a.do("", "HEAD", url), 200)
			a.want(a.do("", "DELETE", url), 200)
		}
	}
}

// A program takes any answer with the status 200 for its document.
func TestRawURLRefusesWhatIsNoPlainValue(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const siblings, set, fields = "/keyspaces/carts/keys/k", "/keyspaces/tags/keys/k", "/keyspaces/profiles/keys/k"
	context := "Kv-Context: " + a.want(a.do("milk", "PUT", siblings), 200).header.Get("Kv-Context")
	a.want(a.do("tea", "PUT", siblings, context), 200)
	a.want(a.do("wine", "PUT", siblings, context), 200)
	a.want(a.do(`{"add":"blue"}`, "POST", set), 200)
	a.want(a.do(`{"put_field":{"field":"town","value":"London"}}`, "POST", fields), 200)
	for _, key := range []string{siblings, set, fields} {
		a.want(a.do("", "GET", key+"?raw", "Accept: application/json"), 409, "a URL without raw")
		a.want(a.do("", "GET", key+"?raw=false"), 200, `"found":true`)
	}

	const key = "/keyspaces/orders/keys/k"
	a.want(a.do(`{"incr":1}`, "POST", key+"?raw"), 400, `"try":"PUT`)
	a.want(a.do("v", "PUT", key+"?raw=maybe"), 400, "true or false")
	a.want(a.do("", "GET", key+"?raw=maybe"), 400, "true or false")
	a.want(a.do("", "GET", key+"?raw"), 404)
}

func TestRawValueIsNoPageForBrowsers(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const url = "/keyspaces/orders/keys/index.html?raw"
	a.want(a.do("<!DOCTYPE html><script>alert(1)</script>", "PUT", url, "Content-Type: text/html"), 200)
	got := a.want(a.do("", "GET", url, "Accept: text/html"), 200, "<script>")
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff",
		"Content-Security-Policy": "default-src 'none'; sandbox", "Cross-Origin-Resource-Policy": "same-origin",
	} {
		if got.header.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, got.header.Get(name), want)
		}
	}
}
