package clustertest

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// wantTTL fails the test unless a read of the key has the value, and a TTL of a little less than ttl, or none for 0.
func (a *api) wantTTL(key, value string, ttl time.Duration) {
	a.t.Helper()
	got := a.want(a.do("", "GET", key), 200, `"value":"`+value+`"`)
	ms, _ := strconv.ParseInt(got.header.Get("Kv-Remaining-Ms"), 10, 64)
	left := time.Duration(ms) * time.Millisecond
	if left > ttl || left < ttl-30*time.Minute || strings.Contains(got.text, `"remaining_ms":[`) != (ttl > 0) {
		a.t.Errorf("%v are left, want %v: %s", left, ttl, got.text)
	}
}

func TestTTLs(t *testing.T) {
	t.Parallel()
	a := start(t, 1)
	for name, test := range map[string]func(*api){
		"change without the value": ttlsChangeWithoutTheValue,
		"come with increments":     ttlsComeWithIncrements,
		"come with steps":          ttlsComeWithSteps,
		"have the store's limits":  ttlsHaveLimits,
	} {
		t.Run(name, func(t *testing.T) { test(a.in(t)) })
	}
}

func ttlsChangeWithoutTheValue(a *api) {
	const key = "/keyspaces/orders/keys/session"
	a.want(a.do(`{"set_ttl":"1h"}`, "POST", key), 404, `"found":false`)
	a.want(a.do(`{"remove_ttl":true}`, "POST", key), 404, `"found":false`)
	tag := a.want(a.do("v", "PUT", key), 200).header.Get("ETag")
	a.wantTTL(key, "v", 0)
	a.want(a.do(`{"set_ttl":"1h"}`, "POST", key, "If-Match: "+tag), 200, `"found":true`)
	a.want(a.do(`{"set_ttl":"9h"}`, "POST", key, "If-Match: "+tag), 409)
	a.wantTTL(key, "v", time.Hour)
	a.want(a.do("w", "PUT", key, "Kv-Keep-TTL: true"), 200)
	a.wantTTL(key, "w", time.Hour)
	a.want(a.do(`{"remove_ttl":true}`, "POST", key, "If-Match: *"), 200, `"found":true`)
	a.want(a.do(`{"remove_ttl":true}`, "POST", key), 200, `"found":true`)
	a.wantTTL(key, "w", 0)

	stream := a.watch("n1", "/keyspaces/orders/watch?key=session")
	a.want(a.do(`{"set_ttl":"1ms"}`, "POST", key), 200)
	if put, gone := stream.next(), stream.next(); !strings.Contains(put, `"value":"w"`) || !strings.Contains(gone, `"expired":true`) {
		a.t.Errorf("a new TTL has the changes %s and %s", put, gone)
	}
}

// The window of a rate limiter begins with its first hit.
func ttlsComeWithIncrements(a *api) {
	const key = "/keyspaces/orders/keys/hits"
	for _, ttl := range []string{"1h", "5h"} {
		a.want(a.do(`{"incr":1}`, "POST", key, "Kv-TTL: "+ttl, "Kv-Keep-TTL: true"), 200)
	}
	a.wantTTL(key, "2", time.Hour)
	a.want(a.do(`{"incr":1}`, "POST", key, "Kv-TTL: 5h", "Kv-Keep-TTL: false"), 200)
	a.wantTTL(key, "3", 5*time.Hour)
}

func ttlsComeWithSteps(a *api) {
	a.want(a.do(`{"then":[
		{"op":"put","key":"a","value":"1","ttl":"1h"}, {"op":"put","key":"a","value":"2","keep_ttl":true},
		{"op":"incr","key":"b","delta":1,"ttl":"2h"},
		{"op":"put","key":"c","value":"1"}, {"op":"set-ttl","key":"c","ttl":"3h"},
		{"op":"put","key":"d","value":"1","ttl":"4h"}, {"op":"remove-ttl","key":"d"}]}`, "POST", "/keyspaces/orders/txn"), 200)
	const keys = "/keyspaces/orders/keys/"
	a.wantTTL(keys+"a", "2", time.Hour)
	a.wantTTL(keys+"b", "1", 2*time.Hour)
	a.wantTTL(keys+"c", "1", 3*time.Hour)
	a.wantTTL(keys+"d", "1", 0)
	a.want(a.do(`{"then":[{"op":"get","key":"a"}]}`, "POST", "/keyspaces/orders/txn"), 200, `"remaining_ms":[`)
}

func ttlsHaveLimits(a *api) {
	for _, key := range []string{"/keyspaces/orders/keys/old", "/keyspaces/carts/keys/old"} {
		a.want(a.do("v", "PUT", key, fmt.Sprint("Kv-TTL: ", store.MaxKeyTTL)), 200)
		a.want(a.do("w", "PUT", key, fmt.Sprint("Kv-TTL: ", store.MaxKeyTTL+time.Second)), 400)
		a.want(a.do("w", "PUT", key, fmt.Sprint("Kv-TTL: ", store.MinKeyTTL.Nanoseconds()-1, "ns")), 400)
		a.wantTTL(key, "v", store.MaxKeyTTL)
	}
	const step = `{"op":"incr","key":"steps","delta":1,"ttl":"1h"}`
	txn := func(steps int) answer {
		return a.do(`{"then":[`+strings.Repeat(step+",", steps-1)+step+`]}`, "POST", "/keyspaces/orders/txn")
	}
	a.want(txn(store.MaxTxnSteps), 200)
	a.want(txn(store.MaxTxnSteps+1), 413)
	a.wantTTL("/keyspaces/orders/keys/steps", strconv.Itoa(store.MaxTxnSteps), time.Hour)
}
