package clustertest

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// pages reads a range to its end, and returns the keys.
func (a *api) pages(path string) (keys []string) {
	a.t.Helper()
	for next := "first"; next != ""; {
		at := path
		if next != "first" {
			at += "&page=" + url.QueryEscape(next)
		}
		page := a.want(a.do("", "GET", at), 200)
		if len(page.Items) > 3 {
			a.t.Errorf("a page of %s has %d items", at, len(page.Items))
		}
		for _, item := range page.Items {
			keys = append(keys, item.Key)
		}
		next = page.Next
	}
	return keys
}

func TestScanReturnsEachKeyOnceInPages(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	for _, keyspace := range []string{"orders", "many", "carts"} {
		var all []string
		for i := range 10 {
			all = append(all, fmt.Sprintf("k/%d", i))
			a.want(a.do("v", "PUT", "/keyspaces/"+keyspace+"/keys/"+all[i]), 200)
		}
		a.want(a.do("v", "PUT", "/keyspaces/"+keyspace+"/keys/other"), 200)
		reversed := slices.Clone(all)
		slices.Reverse(reversed)
		path := "/keyspaces/" + keyspace + "/keys?limit=3&prefix=k/"
		for parameters, want := range map[string][]string{
			"": all, "&reverse=true": reversed, "&from=k/2&to=k/7&keys_only=true": all[2:7], "&from=k/2&to=k/7&reverse=true": reversed[3:8],
		} {
			if got := a.pages(path + parameters); !slices.Equal(got, want) {
				t.Errorf("%s has %v, want %v", path+parameters, got, want)
			}
		}
		a.want(a.do("", "GET", "/keyspaces/"+keyspace+"/keys?prefix=k/&from=k/2&count=true"), 200, `"count":8`)
	}
}

func TestBooleanParameterMayBeADigit(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	a.web = new(http.Client) // without the check against the document: OpenAPI has only true and false
	a.want(a.do("v", "PUT", "/keyspaces/orders/keys/a"), 200)
	a.want(a.do("v", "PUT", "/keyspaces/orders/keys/b"), 200)
	if got := a.pages("/keyspaces/orders/keys?reverse=1&keys_only=0"); !slices.Equal(got, []string{"b", "a"}) {
		t.Errorf("the scan returns %v", got)
	}
}

func TestTransactionDoesOneOfTwoBranches(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const txn = `{"if":[{"key":"a","target":"version","relation":"=","number":0}],
		"then":[{"op":"put","key":"a","value":"1"},{"op":"incr","key":"a","delta":4}],
		"else":[{"op":"get","key":"a"},{"op":"delete","key":"a"}]}`
	a.want(a.do(txn, "POST", "/keyspaces/orders/txn"), 200, `"held":true`, `"branch":"then"`, `"value":"5"`)
	a.want(a.do(txn, "POST", "/keyspaces/orders/txn"), 200, `"held":false`, `"branch":"else"`, `"value":"5"`)
	a.want(a.do(txn, "POST", "/keyspaces/carts/txn"), 400, "Unsupported")
}

// Each refusal names the field, the parameter or the header.
func TestBadInputIsExplained(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	const key, txn, leases = "/keyspaces/orders/keys/k", "/keyspaces/orders/txn", "/keyspaces/orders/leases"
	a.want(a.do("v", "PUT", "/keyspaces/orders/keys/text"), 200)
	long := strings.Repeat("k", 4097)
	for _, c := range []struct {
		body   string
		words  []string
		status int
		says   string
	}{
		{`{"incr":"1"}`, []string{"POST", key}, 400, `the field \"incr\" must be an integer, not string`},
		{`{"incr":1.5}`, []string{"POST", key}, 400, `the field \"incr\" must be an integer, not number 1.5`},
		{`{"cas":{"expect":1,"value":""}}`, []string{"POST", key}, 400, `the field \"cas.expect\" must be a string, not number`},
		{`{"cas":{"expect":"","value_base64":"?"}}`, []string{"POST", key}, 400, `the field \"cas.value_base64\" is not base64`},
		{`{"cas":{"expect":""}}`, []string{"POST", key}, 400, `must have \"expect\" and \"value\"`},
		{`{"cas":{"expect":"","value":"\ud800"}}`, []string{"POST", key}, 400, "not Unicode"},
		{"{\"cas\":{\"expect\":\"\",\"value\":\"\xff\"}}", []string{"POST", key}, 400, "not Unicode"},
		{`{"decr":1}`, []string{"POST", key}, 400, `the field \"decr\" is not known`},
		{`{}`, []string{"POST", key}, 400, `one of the fields \"cas\", \"incr\"`},
		{`{"incr":1,"add":"a"}`, []string{"POST", key}, 400, `one of the fields`},
		{`{"incr":1,"incr":2}`, []string{"POST", key}, 400, `the field \"incr\" is there twice`},
		{`{"cas":{"expect":"a","expect":"b","value":""}}`, []string{"POST", key}, 400, `the field \"expect\" is there twice`},
		{`{"Incr":1}`, []string{"POST", key}, 400, `the field \"Incr\" is not known`},
		{`{"incr":null}`, []string{"POST", key}, 400, "null"},
		{`{"add":["a"]}`, []string{"POST", key}, 400, `the field \"add\" must be a string, not array`},
		{`{"put_field":{"field":"a"}}`, []string{"POST", key}, 400, `must have \"field\" and \"value\"`},
		{`{"cas":` + strings.Repeat("[", 1<<20), []string{"POST", key}, 400, "must be an object, not array"},
		{`"incr"`, []string{"POST", key}, 400, "must be an object, not string"},
		{`null`, []string{"POST", txn}, 400, "null"},
		{`{"then":[{"op":"get","key":"a"},null]}`, []string{"POST", txn}, 400, "null"},
		{`{"then":[{"op":"get","key":"a","keys":"b"}]}`, []string{"POST", txn}, 400, `the field \"keys\" is not known`},
		{`{"then":[{"op":"get","key":"a","lease":1}]}`, []string{"POST", txn}, 400, "lease"},
		{`{"then":[{"op":"get","key":1}]}`, []string{"POST", txn}, 400, `then.0.key\" must be a string, not number`},
		{string(make([]byte, 6<<20+1)), []string{"POST", txn}, 413, "6291456"},
		{`{"ttl":"1"}`, []string{"POST", leases}, 400, `ttl: \"1\" is not a duration`},
		{`{"ttl":30}`, []string{"POST", leases}, 400, `the field \"ttl\" must be a string, not number`},
		{`{"ttl":"1ms"}`, []string{"POST", leases}, 400, "between"},
		{`{"ttl":"1s"}`, []string{"POST", "/keyspaces/many/leases"}, 400, "3 groups"},
		{"", []string{"POST", leases + "/0"}, 400, "is not the ID of a lease"},
		{"", []string{"DELETE", leases + "/1?group=0"}, 400, `the parameter \"group\" is not known`},
		{`{"ttl":"1s","wait":"2h"}`, []string{"POST", "/keyspaces/orders/locks/a"}, 400, `wait: \"2h\"`},
		{`{"wait":"1s"}`, []string{"POST", "/keyspaces/orders/locks/a"}, 400, "ttl"},
		{`{"ttl":"1s"}`, []string{"POST", "/keyspaces/orders/locks/"}, 400, "name"},
		{`{"ttl":"1s"}`, []string{"POST", "/keyspaces/carts/locks/a"}, 400, "Unsupported"},
		{`{"name":"a"}`, []string{"POST", "/keyspaces"}, 400, `the field \"mode\"`},
		{`{"name":"a/b","mode":"cp"}`, []string{"POST", "/keyspaces"}, 400, "a/b"},
		{`{"name":"a","mode":"cp","conflict":"set"}`, []string{"POST", "/keyspaces"}, 400, "cp"},
		{`{"name":"a","mode":"ap","conflict":"newest"}`, []string{"POST", "/keyspaces"}, 400, "newest"},
		{`{"name":"a","mode":"cp","groups":-1}`, []string{"POST", "/keyspaces"}, 400, `the field \"groups\" must be an integer`},
		{`{"name":"a","mode":"cp","groups":100000}`, []string{"POST", "/keyspaces"}, 400, "100000"},
		{`{"name":"orders","mode":"cp"}`, []string{"POST", "/keyspaces"}, 409, "AlreadyExists"},
		{`{"set_ttl":"0s"}`, []string{"POST", key}, 400, "between"},
		{`{"remove_ttl":false}`, []string{"POST", key}, 400, "must be true"},
		{`{"set_ttl":"1s"}`, []string{"POST", key, "Kv-TTL: 2s"}, 400, "TTL"},
		{`{"set_ttl":"1s"}`, []string{"POST", "/keyspaces/carts/keys/k"}, 400, "Unsupported"},
		{`{"then":[{"op":"set-ttl","key":"a"}]}`, []string{"POST", txn}, 400, "TTL"},
		{`{"then":[{"op":"put","key":"a","value":"","ttl":"1"}]}`, []string{"POST", txn}, 400, "then[0].ttl"},
		{"v", []string{"PUT", key, "Kv-Keep-TTL: perhaps"}, 400, "Kv-Keep-TTL"},
		{"v", []string{"PUT", key, "Kv-TTL: soon"}, 400, "Kv-TTL"},
		{"v", []string{"PUT", key, "Kv-Lease: a"}, 400, "is not the ID of a lease"},
		{"v", []string{"PUT", key, "Kv-Lease: 1", "Kv-TTL: 1s"}, 400, "has a lease, and also sets or keeps a TTL"},
		{"v", []string{"PUT", key, "Kv-Expires: 1s"}, 400, `the header \"Kv-Expires\" is not known`},
		{"", []string{"DELETE", key, "Kv-TTL: 1s"}, 400, "TTL"},
		{"v", []string{"PUT", "/keyspaces/orders/keys/%FF"}, 400, "is not UTF-8"},
		{"", []string{"GET", "/keyspaces/orders/keys/" + long}, 413, "4097"},
		{"", []string{"DELETE", "/keyspaces/orders/keys/" + long}, 413, "4097"},
		{"", []string{"GET", "/keyspaces/orders/keys?prefix=" + long}, 413, "4097"},
		{"", []string{"GET", "/keyspaces/orders/watch?prefix=" + long}, 413, "4097"},
		{"", []string{"DELETE", leases + "/1?key=" + long}, 413, "4097"},
		{"", []string{"GET", "/keyspaces/orders/keys?prefix=%FF"}, 400, "is not UTF-8"},
		{"", []string{"GET", "/keyspaces/orders/keys?prefix=%2"}, 400, "the parameters cannot be read"},
		{`{"incr":1}{}`, []string{"POST", key}, 400, "follows the JSON object"},
		{`{"incr":`, []string{"POST", key}, 400, "is not JSON"},
		{`[]`, []string{"POST", key}, 400, "must be an object, not array"},
		{`{"incr":1}`, []string{"POST", key, "Content-Type: text/plain"}, 400, "the header Content-Type: application/json"},
		{`{"then":[{"op":"set","key":"a"}]}`, []string{"POST", txn}, 400, `the field \"then[0].op\" is \"set\"`},
		{`{"then":[{"op":"put","key":"a"}]}`, []string{"POST", txn}, 400, `the field \"then[0]\" must have a value`},
		{`{"if":[{"key":"a","target":"value","relation":"=","number":1}]}`, []string{"POST", txn}, 400, `the field \"if[0]\" must have a value`},
		{`{"if":{}}`, []string{"POST", txn}, 400, `the field \"if\" must be an array`},
		{"v", []string{"PUT", key, "If-Match: abc"}, 400, "If-Match"},
		{"v", []string{"PUT", key, "If-None-Match: abc"}, 400, "If-None-Match"},
		{"v", []string{"PUT", key, "Kv-Level: strong"}, 400, "a write has no level"},
		{"v", []string{"PUT", key + "?ttl=1"}, 400, `the parameter \"ttl\" is not known`},
		{"", []string{"PUT", "/keyspaces/orders/keys/"}, 400, "key"},
		{"", []string{"GET", "/keyspaces//keys/k"}, 400, "keyspace"},
		{"", []string{"GET", "/keyspaces/_catalog/keys"}, 400, "keyspace"},
		{"", []string{"GET", key, "Kv-Level: best"}, 400, "best"},
		{"", []string{"GET", key, "Kv-W: all"}, 400, "a read cannot have a w"},
		{"", []string{"GET", key, "Kv-Context: ?"}, 400, "Kv-Context"},
		{"", []string{"GET", key, "Kv-Timeout: 1h"}, 400, "Kv-Timeout"},
		{"", []string{"GET", "/keyspaces/orders/keys?limit=0"}, 400, `the parameter \"limit\" is 0`},
		{"", []string{"GET", "/keyspaces/orders/keys?limit=x"}, 400, `the parameter \"limit\" must be a number`},
		{"", []string{"GET", "/keyspaces/orders/keys?limit=1&limit=2"}, 400, "2 times"},
		{"", []string{"GET", "/keyspaces/orders/keys?reverse=down"}, 400, `the parameter \"reverse\" must be true or false`},
		{"", []string{"GET", "/keyspaces/orders/keys?count=1&limit=2"}, 400, "whole range"},
		{"", []string{"GET", "/keyspaces/orders/keys?page=x"}, 400, "page"},
		{"", []string{"GET", "/keyspaces/many/keys?page=.%3F"}, 400, `the parameter \"page\"`},
		{"", []string{"GET", "/keyspaces/orders/watch?key=a&prefix=b"}, 400, "key"},
		{"", []string{"GET", "/keyspaces/orders/watch?key="}, 400, "the key is empty"},
		{"", []string{"GET", "/keyspaces/carts/watch?from=2"}, 400, `"try":"from=1`},
		{"", []string{"GET", "/keyspaces/carts/watch", "Last-Event-ID: 0-5"}, 400, "Last-Event-ID"},
		{"", []string{"GET", key, "Kv-Session: AAAA"}, 400, "Kv-Session"},
		{`{"incr":1}`, []string{"POST", "/keyspaces/orders/keys/text"}, 400, "64-bit integers"},
		{"", []string{"GET", "/keyspaces/orders/watch?from=99"}, 400, "99"},
		{"", []string{"GET", "/keyspaces/many/watch?from=2"}, 400, "3 groups"},
		{"", []string{"GET", "/keyspaces/many/watch", "Last-Event-ID: 0-1"}, 400, "Last-Event-ID"},
		{"", []string{"GET", "/keyspaces/orders/watch", "Last-Event-ID: x"}, 400, "Last-Event-ID"},
		{"", []string{"GET", "/keyspace"}, 404, "/v1/openapi.yaml"},
		{"", []string{"GET", "/keyspaces/orders/txn"}, 405, "POST"},
		{"", []string{"GET", "/keyspaces", "Host: kv.example"}, 403, "kv.example"},
		{"", []string{"DELETE", key, "Sec-Fetch-Site: cross-site"}, 403, "another site"},
		{string(make([]byte, 1<<20+1)), []string{"PUT", key}, 413, "1048576"},
	} {
		r := a.request("n1", c.body, c.words...)
		r.Host = r.Header.Get("Host")
		got := a.send(r)
		if a.want(got, c.status, c.says); got.Try == "" || got.MaybeApplied {
			t.Errorf("%v: no remedy, or not certain that nothing was done: %s", c.words, got.text)
		}
	}
	a.want(a.do(string(make([]byte, 1<<20)), "PUT", key, "Kv-Timeout: 30s"), 200)
}
