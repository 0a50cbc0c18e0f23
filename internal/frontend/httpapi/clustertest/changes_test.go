package clustertest

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeysEndWithTheirTTLOrLease(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const keys = "/keyspaces/orders/keys/"
	stream := a.watch("n1", "/keyspaces/orders/watch?prefix=end/")
	a.want(a.do("v", "PUT", keys+"end/ttl", "Kv-TTL: 200ms"), 200, `"lease":`)
	a.want(a.do("v", "PUT", "/keyspaces/carts/keys/k", "Kv-TTL: 1h"), 200)
	a.want(a.do("", "GET", "/keyspaces/carts/keys/k"), 200, `"remaining_ms":[`)
	for _, want := range []string{`"value":"v"`, `"expired":true`} {
		if data := stream.next(); !strings.Contains(data, want) {
			t.Errorf("a key with a TTL has the change %s, want %s", data, want)
		}
	}

	granted := a.want(a.do(`{"ttl":"1h"}`, "POST", "/keyspaces/orders/leases"), 200, `"ttl_ms":3600000`)
	lease := fmt.Sprintf("/keyspaces/orders/leases/%d", granted.Lease)
	a.want(a.do("v", "PUT", keys+"end/put", fmt.Sprintf("Kv-Lease: %d", granted.Lease)), 200)
	a.want(a.do(fmt.Sprintf(`{"then":[{"op":"put","key":"end/txn","value":"v","lease":%d}]}`, granted.Lease), "POST", "/keyspaces/orders/txn"), 200)
	a.want(a.do("", "GET", keys+"end/txn"), 200, fmt.Sprintf(`"lease":%d`, granted.Lease))
	a.want(a.do("", "POST", lease), 200, `"ttl_ms":3600000`)
	a.want(a.do("", "DELETE", lease), 200)
	for _, key := range []string{"end/put", "end/txn"} {
		a.want(a.do("", "GET", keys+key), 404)
	}
	a.want(a.do("", "POST", lease), 404, `"code":"NotFound"`, "a new lease")

	many := a.want(a.do(`{"ttl":"1h","key":"{u}"}`, "POST", "/keyspaces/many/leases"), 200)
	a.want(a.do("", "DELETE", fmt.Sprintf("/keyspaces/many/leases/%d?key=%%7Bu%%7Dx", many.Lease)), 200)
}

func TestSetsAndMapsChangeByMember(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const set, fields = "/keyspaces/tags/keys/k", "/keyspaces/profiles/keys/u1"
	a.want(a.do(`{"add":"blue"}`, "POST", set), 200, `"found":false`)
	a.want(a.do(`{"add":"blue"}`, "POST", set), 200, `"found":true`)
	a.want(a.do(`{"add":"red"}`, "POST", set), 200)
	a.want(a.do(`{"remove":"blue"}`, "POST", set), 200, `"found":true`)
	a.want(a.do("", "GET", set), 200, `"values":["red"]`)
	a.want(a.do("x", "PUT", set), 400, `"code":"Unsupported"`, `POST {\"add\": \"MEMBER\"}`)

	a.want(a.do(`{"put_field":{"field":"town","value":"London"}}`, "POST", fields), 200)
	a.want(a.do(`{"put_field":{"field":"face","value_base64":"/w=="}}`, "POST", fields), 200)
	a.want(a.do("", "GET", fields), 200, `"fields":["face","town"]`, `"values_base64":["/w==","TG9uZG9u"]`)
	a.want(a.do(`{"remove_field":"face"}`, "POST", fields), 200, `"found":true`)
	a.want(a.do("", "GET", fields), 200, `"values":["London"]`)
	a.want(a.do("", "GET", fields, "Accept: application/octet-stream"), 409)
	a.want(a.do(`{"add":"blue"}`, "POST", "/keyspaces/orders/keys/k"), 400, `"code":"Unsupported"`)
}

// HEAD has the headers of a GET, and a GET of what a client has already answers 304.
func TestUnchangedKeysAreNotSent(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const key = "/keyspaces/orders/keys/k"
	a.want(a.do("", "HEAD", key), 404)
	put := a.want(a.do("v", "PUT", key), 200)
	head := a.want(a.do("", "HEAD", key), 200)
	if head.text != "" || head.header.Get("ETag") != put.header.Get("ETag") {
		t.Errorf("HEAD is answered with the ETag %s and %q after a put of %s", head.header.Get("ETag"), head.text, put.header.Get("ETag"))
	}
	for _, method := range []string{"GET", "HEAD"} {
		if got := a.want(a.do("", method, key, "If-None-Match: "+head.header.Get("ETag")), 304); got.text != "" {
			t.Errorf("304 has the body %q", got.text)
		}
		a.want(a.do("", method, key, `If-None-Match: "1"`), 200)
	}
	for _, path := range []string{"/openapi.yaml", "/keyspaces", "/keyspaces/orders/keys", "/keyspaces/orders/watch"} {
		a.want(a.do("", "HEAD", path), 200)
	}
}
