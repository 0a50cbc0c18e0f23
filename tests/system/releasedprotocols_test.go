//go:build unix

package system

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// protocolNode is a cluster of one node that serves the HTTP API and the Redis protocol. It has the cp
// keyspace orders and the ap keyspace carts.
type protocolNode struct {
	handNode
	t                  *testing.T
	listen, api, redis string
}

func startProtocolNode(t *testing.T, program string) *protocolNode {
	n := &protocolNode{t: t, listen: linktest.FreeAddr(t), api: linktest.FreeAddr(t), redis: linktest.FreeAddr(t)}
	n.flags = []string{
		"--id", "n1", "--data", t.TempDir(), "--new-cluster", "--listen", n.listen, "--gossip", linktest.FreeAddr(t),
		"--api", n.api, "--redis", n.redis, "--redis-keyspace", "orders",
	}
	n.start(t, program)
	for _, keyspace := range []string{`{"name":"orders","mode":"cp"}`, `{"name":"carts","mode":"ap"}`} {
		n.want(http.StatusOK, httpCall{"POST", "", keyspace, ""}) // their order decides their IDs
	}
	return n
}

// httpCall is a request for a path below /v1/keyspaces. Its header is "Name: value", or empty.
type httpCall struct{ method, path, body, header string }

type httpAnswer struct {
	status int
	header http.Header
	body   map[string]any
}

// open sends a request. The caller must close the body.
func (n *protocolNode) open(c httpCall) *http.Response {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), c.method, "http://"+n.api+"/v1/keyspaces"+c.path, strings.NewReader(c.body))
	if err != nil {
		n.t.Fatal(err)
	}
	r.Close = true // the node may be restarted
	r.Header = http.Header{"Content-Type": {"application/json"}, "Kv-Timeout": {"1m"}}
	if name, value, ok := strings.Cut(c.header, ": "); ok {
		r.Header.Set(name, value)
	}
	resp, err := (&http.Client{Timeout: 2 * time.Minute}).Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	return resp
}

func (n *protocolNode) do(c httpCall) httpAnswer {
	n.t.Helper()
	resp := n.open(c)
	defer resp.Body.Close()
	a := httpAnswer{status: resp.StatusCode, header: resp.Header}
	if err := json.NewDecoder(resp.Body).Decode(&a.body); err != nil && err != io.EOF {
		n.t.Fatalf("%v: %v", c, err)
	}
	return a
}

func (n *protocolNode) want(status int, c httpCall) httpAnswer {
	n.t.Helper()
	a := n.do(c)
	if a.status != status {
		n.t.Fatalf("%v is answered %d, want %d: %v", c, a.status, status, a.body)
	}
	return a
}

// watch opens a watch of orders, and returns the value of the first field of an event that has the text.
func (n *protocolNode) watch(header, field, text string) string {
	n.t.Helper()
	resp := n.open(httpCall{"GET", "/orders/watch?prefix=eu/", "", header})
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), field+": "); ok && strings.Contains(value, text) {
			return value
		}
	}
	n.t.Fatalf("the watch has ended without %s %q, with the status %d", field, text, resp.StatusCode)
	return ""
}

// askRedis sends commands on one connection, and returns the replies as text. Words are separated by spaces,
// and ~ stands for a space within a word. Of an error only the first word counts.
func (n *protocolNode) askRedis(commands ...string) (replies []string) {
	n.t.Helper()
	conn, err := redis.DialContext(n.t.Context(), "tcp", n.redis)
	if err != nil {
		n.t.Fatal(err)
	}
	defer conn.Close()
	for _, command := range commands {
		name, rest, _ := strings.Cut(command, " ")
		var args []any
		for word := range strings.FieldsSeq(rest) {
			args = append(args, strings.ReplaceAll(word, "~", " "))
		}
		reply, err := conn.Do(name, args...)
		if conn.Err() != nil {
			n.t.Fatalf("%s: %v", command, err)
		}
		if err != nil {
			reply, _, _ = strings.Cut(err.Error(), " ")
		}
		replies = append(replies, redisText(reply))
	}
	return replies
}

func redisText(reply any) string {
	switch reply := reply.(type) {
	case []byte:
		return fmt.Sprintf("%q", reply)
	case []any:
		var items []string
		for _, item := range reply {
			items = append(items, redisText(item))
		}
		return fmt.Sprint(items)
	}
	return fmt.Sprint(reply)
}

var releasedHTTPCalls = []httpCall{
	{"GET", "", "", ""},
	{"POST", "", `{"name":"orders","mode":"cp"}`, ""},
	{"PUT", "/orders/keys/eu/1", "open", ""},
	{"PUT", "/orders/keys/eu/1", "paid", "If-None-Match: *"},
	{"PUT", "/orders/keys/eu/2", "open", "Kv-TTL: 1h"},
	{"PUT", "/orders/keys/eu/2", "paid", "Kv-Keep-TTL: true"},
	{"GET", "/orders/keys/eu/2", "", ""},
	{"GET", "/orders/keys/eu/2", "", "If-None-Match: *"},
	{"GET", "/orders/keys/absent", "", "Kv-Level: eventual"},
	{"POST", "/orders/keys/eu/1", `{"cas":{"expect":"open","value":"paid"}}`, ""},
	{"POST", "/orders/keys/eu/2", `{"remove_ttl":true}`, ""},
	{"POST", "/orders/keys/count", `{"incr":2}`, ""},
	{"GET", "/orders/keys?prefix=eu/&limit=1", "", ""},
	{"GET", "/orders/keys?count=true", "", ""},
	{"POST", "/orders/txn", `{"if":[{"key":"eu/1","target":"value","relation":"=","value":"paid"}],
		"then":[{"op":"get","key":"count"},{"op":"delete","key":"eu/1"}]}`, ""},
	{"POST", "/orders/leases", `{"ttl":"1h"}`, ""},
	{"POST", "/orders/locks/report", `{"ttl":"1h"}`, ""},
	{"POST", "/orders/locks/report", `{"ttl":"1h"}`, ""},
	{"DELETE", "/orders/keys/eu/2", "", ""},
	{"PUT", "/carts/keys/1", "tea", "Kv-W: all"},
	{"GET", "/carts/keys/1", "", ""},
	{"GET", "/carts/keys/1", "", "Kv-Level: strong"},
	{"POST", "/carts/keys/1", `{"unknown":1}`, ""},
	{"GET", "/absent/keys/1", "", ""},
}

var releasedRedisCommands = []string{
	"PING", "SET a 1", "SET a 2 NX", "SET a 3 XX GET", "INCRBY a 4", "GET a", "GET absent", "MSET b x c y", "MGET a b absent",
	"INCR b", "EXPIRE a 1000", "SET a 1 KEEPTTL", "PERSIST a", "TTL a", "TTL absent", "GETDEL c", "EXISTS a c", "KEYS b*",
	"WATCH a", "MULTI", "INCR a", "GET b", "EXEC", "EVAL return~redis.call('incr',KEYS[1]) 1 a", "DEL a b", "LPUSH l x",
	"AUTH default@carts any", "SET r 1 EX 1000", "GET r", "SET r 2 NX",
}

// varies reports whether the value of a field of an answer may differ between clusters, or is wording.
func varies(field string) bool {
	return strings.HasSuffix(field, "_ms") || slices.Contains([]string{
		"revision", "created", "lease", "session", "context", "next", "path", "key", "term", "detail", "try",
	}, field)
}

// missingFrom returns the path of a value of was that now lacks or has changed, or "". now may have more fields.
func missingFrom(now, was any, path string) string {
	if reflect.TypeOf(now) != reflect.TypeOf(was) {
		return path
	}
	switch was := was.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for name, value := range was {
			if varies(name) && reflect.TypeOf(fields[name]) == reflect.TypeOf(value) {
				continue
			}
			if missing := missingFrom(fields[name], value, path+"."+name); missing != "" {
				return missing
			}
		}
	case []any:
		items, _ := now.([]any)
		if len(items) != len(was) {
			return path
		}
		for i, item := range was {
			if missing := missingFrom(items[i], item, fmt.Sprintf("%s[%d]", path, i)); missing != "" {
				return missing
			}
		}
	default:
		if now != was {
			return path
		}
	}
	return ""
}

func TestReleasedProtocolsKeepTheirAnswers(t *testing.T) {
	withReleasesSince(t, thirdRelease, func(t *testing.T, released string) {
		before, now := startProtocolNode(t, released), startProtocolNode(t, kvctl(t))
		for _, c := range releasedHTTPCalls {
			was, is := before.do(c), now.do(c)
			if missing := missingFrom(is.body, was.body, "body"); is.status != was.status || missing != "" {
				t.Errorf("%v differs in %q\nnow:      %d %v\nreleased: %d %v", c, missing, is.status, is.body, was.status, was.body)
			}
			for name := range was.header {
				if is.header.Get(name) == "" {
					t.Errorf("%v: the header %s is missing", c, name)
				}
			}
		}
		was, is := before.askRedis(releasedRedisCommands...), now.askRedis(releasedRedisCommands...)
		for i, command := range releasedRedisCommands {
			if is[i] != was[i] {
				t.Errorf("%s: got %s, from the release %s", command, is[i], was[i])
			}
		}
	})
}

// Clients of the HTTP API and the Redis protocol keep their ETags, sessions, watch positions, locks and TTLs.
// The released kvctl finishes the upgrade.
func TestReleasedProtocolClientsGoOnAfterTheUpgrade(t *testing.T) {
	withReleasesSince(t, thirdRelease, func(t *testing.T, released string) {
		n := startProtocolNode(t, released)
		n.want(http.StatusOK, httpCall{"PUT", "/orders/keys/eu/1", "open", ""})
		etag := n.want(http.StatusOK, httpCall{"GET", "/orders/keys/eu/1", "", ""}).header.Get("ETag")
		session := n.want(http.StatusOK, httpCall{"PUT", "/carts/keys/1", "tea", ""}).header.Get("Kv-Session")
		lock := httpCall{"POST", "/orders/locks/report", `{"ttl":"1h"}`, ""}
		lease := strings.TrimPrefix(fmt.Sprint(n.want(http.StatusOK, lock).body["path"]), "/v1/keyspaces")
		position := n.watch("", "id", "")
		n.want(http.StatusOK, httpCall{"PUT", "/orders/keys/eu/2", "missed", ""})
		n.askRedis("SET mutex me NX EX 3600")

		n.restart(t, kvctl(t))
		said := output(t, t.TempDir(), released, "cluster", "upgrade", "--yes", "--seeds", n.listen)
		want := "the upgrade is finished"
		if isSince(released, ninthRelease) { // it also notices that the node runs another release than itself
			want = fmt.Sprint("all nodes use cluster version ", clusterversion.Newest)
		}
		if !strings.Contains(string(said), want) {
			t.Errorf("the released kvctl says:\n%s", said)
		}
		output(t, t.TempDir(), kvctl(t), "cluster", "upgrade", "--seeds", n.listen) // it would ask if a step were left

		n.watch("Last-Event-ID: "+position, "data", "missed")
		n.want(http.StatusOK, httpCall{"PUT", "/orders/keys/eu/1", "paid", "If-Match: " + etag})
		n.want(http.StatusConflict, httpCall{"PUT", "/orders/keys/eu/1", "sent", "If-Match: " + etag})
		n.want(http.StatusOK, httpCall{"GET", "/carts/keys/1", "", "Kv-Session: " + session})
		n.want(http.StatusConflict, lock)
		n.want(http.StatusOK, httpCall{"POST", lease, "", ""})
		n.want(http.StatusOK, httpCall{"DELETE", lease, "", ""})
		n.want(http.StatusOK, lock)
		got := n.askRedis("SET mutex you NX", "GET mutex", "PERSIST mutex")
		if want := []string{"<nil>", `"me"`, "1"}; !slices.Equal(got, want) {
			t.Errorf("the replies of Redis are %q, want %q", got, want)
		}
	})
}
