package clustertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestOtherOriginsAndHostsAreRefused(t *testing.T) {
	t.Parallel()
	w := webuitest.Demo(t)
	heal := `{"do":"heal"}`
	set := func(header, value string) func(*http.Request) {
		return func(r *http.Request) {
			if header == "Host" {
				r.Host = value
			}
			r.Header.Set(header, value)
		}
	}
	for name, change := range map[string]func(*http.Request){
		"another origin":         set("Origin", "http://evil.example"),
		"another port":           set("Origin", "http://127.0.0.1:1"),
		"a null origin":          set("Origin", "null"),
		"a cross-site fetch":     set("Sec-Fetch-Site", "cross-site"),
		"a name that was turned": set("Host", "evil.example"),
		"the same with a port":   set("Host", "evil.example:7070"),
		"a name like ours":       set("Host", "127.0.0.1.evil.example"),
	} {
		status, answer := w.Post(t, "links", heal, change)
		if status != http.StatusForbidden || !strings.Contains(answer, `"code":"Denied"`) {
			t.Errorf("%s: %d %s", name, status, answer)
		}
	}
	for name, change := range map[string]func(*http.Request){
		"our own origin": set("Origin", "http://"+w.Addr), "localhost": set("Host", "localhost:7070"), "IPv6": set("Host", "[::1]:7070"),
	} {
		if status, answer := w.Post(t, "links", heal, change); status == http.StatusForbidden {
			t.Errorf("%s: %d %s", name, status, answer)
		}
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+w.Addr+"/api/events", nil)
	must(t, err)
	r.Host = "evil.example"
	resp, err := http.DefaultClient.Do(r)
	must(t, err)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("events under another name: %d", resp.StatusCode)
	}
	if policy := resp.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'self'") {
		t.Errorf("the policy is %q", policy)
	}
}

func TestBadRequestsSayWhatIsWrong(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	w := webuitest.Demo(t)
	for _, c := range []struct {
		name, body string
		status     int
		says       string
	}{
		{"links", `{"do":"cut","what":"n1->n9"}`, 400, "n9"},
		{"links", `{"do":"burn"}`, 400, "partition, isolate"},
		{"links", `{"do":"delay","what":"n1->n2","delay_ms":-1}`, 400, "delay_ms"},
		{"links", `{"do":"delay","what":"n1->n2","delay_ms":1e300}`, 400, "delay_ms"},
		{"links", `{"do":"drop","what":"n1->n2","percent":101}`, 400, "percent"},
		{"links", `{"do":"heal","color":"red"}`, 400, "color"},
		{"links", `{"do":"heal"} {}`, 400, "something follows"},
		{"links", `{`, 400, "ends too early"},
		{"links", ``, 400, "ends too early"},
		{"node", `{"do":"kill","node":"n9"}`, 400, "n9"},
		{"node", `{"do":"pause","node":"n1"}`, 400, "in one process"},
		{"node", `{"do":"skew","node":"n1","skew_ms":1e12}`, 400, "skew_ms"},
		{"op", `{"do":"get","keyspace":"orders","key":"k","client":"<b>"}`, 400, "client"},
		{"op", `{"do":"get","keyspace":"orders","key":"","client":"c"}`, 400, "key"},
		{"op", `{"do":"get","keyspace":"nothing","key":"k","client":"c"}`, 400, "NoSuchKeyspace"},
		{"op", `{"do":"get","keyspace":"orders","key":"k","client":"c","level":"perfect"}`, 400, "perfect"},
		{"load", `{"keyspace":"orders","seconds":1,"levels":[` + strings.Repeat(`"eventual",`, 32) + `"strong"]}`, 400, "33 levels"},
		{"op", `{"do":"get","keyspace":"orders","key":"k","client":"c","timeout_ms":1e9}`, 400, "timeout_ms"},
		{"op", `{"do":"put","keyspace":"carts","key":"k","client":"c","context":"AAAA"}`, 400, "context"},
		{"op", `{"do":"put","keyspace":"orders","key":"k","client":"c","at":"n9"}`, 400, "n9"},
		{"op", `{"do":"put","keyspace":"orders","key":"k","client":"c","value":"` + strings.Repeat("x", 1<<20+1) + `"}`, 413, "TooLarge"},
		{"op", `{"do":"put","keyspace":"orders","key":"k","client":"c","value":"` + strings.Repeat("x", 8<<20) + `"}`, 413, "TooLarge"},
		{"keys/list", `{"keyspace":"nothing"}`, 400, "NoSuchKeyspace"},
		{"keys/list", `{"keyspace":""}`, 400, "empty"},
		{"keys/get", `{"keyspace":"orders"}`, 400, "the key is empty"},
		{"keys/history", `{"keyspace":"orders"}`, 400, "the key is empty"},
		{"keys/edit", `{"do":"burn","keyspace":"orders","key":"k"}`, 400, "put, delete or increment"},
		{"keys/edit", `{"do":"put","keyspace":"orders","key":"k","value":"*"}`, 400, "base64"},
		{"keys/edit", `{"do":"put","keyspace":"carts","key":"k","at":"n9"}`, 400, "n9"},
		{"keys/edit", `{"do":"delete","keyspace":"carts","key":"k","field":"f"}`, 400, "sets and maps"},
		{"keys/edit", `{"do":"increment","keyspace":"orders","key":"k","value":"MQ=="}`, 400, "counters"},
		{"load", `{"keyspace":"orders","seconds":3600}`, 400, "seconds"},
		{"load", `{"keyspace":"orders","seconds":1,"levels":["perfect"]}`, 400, "perfect"},
	} {
		if status, answer := w.Post(t, c.name, c.body); status != c.status || !strings.Contains(answer, c.says) {
			t.Errorf("%s %.80s: %d %.300s, want %d with %q", c.name, c.body, status, answer, c.status, c.says)
		}
	}
	status, answer := w.Post(t, "links", `{"do":"heal"}`, func(r *http.Request) { r.Header.Set("Content-Type", "text/plain") })
	if status != 400 || !strings.Contains(answer, "application/json") {
		t.Errorf("a form of another site: %d %s", status, answer)
	}
}

func TestEventsGoOnWhereABrowserLeftThem(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	w := webuitest.Demo(t)
	next, leave := w.Stream(t, "")
	if _, data := webuitest.Await(t, next, "hello", ""); !strings.Contains(data, `"anew":true`) {
		t.Errorf("a new browser is told %s", data)
	}
	webuitest.Await(t, next, "state", `"state":"ready"`)
	w.MustPost(t, "links", `{"do":"partition","what":"n1,n2|n3,n4,n5"}`)
	last, _ := webuitest.Await(t, next, "log", "Network partition: n1, n2 | n3, n4, n5.")
	leave()
	w.MustPost(t, "op", `{"do":"put","keyspace":"carts","key":"k","value":"missed","client":"c"}`)

	next, _ = w.Stream(t, last)
	if _, data := webuitest.Await(t, next, "hello", ""); !strings.Contains(data, `"anew":false`) {
		t.Errorf("a browser that comes back is told %s", data)
	}
	for {
		id, kind, data := next()
		if strings.Contains(data, `"text":"Network partition`) {
			t.Errorf("%s %s came twice: %s", id, kind, data)
		}
		if kind == "began" && strings.Contains(data, "missed") {
			break
		}
	}
	for _, unknown := range []string{"else-1", "garbage", "-", strings.Split(last, "-")[0] + "-999999"} {
		next, leave = w.Stream(t, unknown)
		if _, data := webuitest.Await(t, next, "hello", ""); !strings.Contains(data, `"anew":true`) {
			t.Errorf("after %q a browser is told %s", unknown, data)
		}
		leave()
	}
}

func TestBothSidesOfACut(t *testing.T) {
	linktest.Long(t)
	w := webuitest.Demo(t)
	w.MustPost(t, "links", `{"do":"partition","what":"n1,n2|n3,n4,n5"}`)
	if a := w.Op(t, `{"do":"get","keyspace":"orders","key":"k","client":"low","at":"n1","level":"strong","timeout_ms":500}`); a.Outcome != "fail" || a.Error.Code == "" {
		t.Errorf("the minority answers a strong read: %+v", a)
	}
	if a := w.Op(t, `{"do":"put","keyspace":"orders","key":"k","value":"v","client":"high","at":"n4","timeout_ms":10000}`); a.Outcome != "ok" || a.Revision == 0 {
		t.Errorf("the majority does not write: %+v", a)
	}
	for at, value := range map[string]string{"n1": "milk", "n4": "bread"} {
		if a := w.Op(t, `{"do":"put","keyspace":"carts","key":"k","value":%q,"client":"c","at":%q,"blind":true}`, value, at); a.Outcome != "ok" {
			t.Errorf("%s does not take a put: %+v", at, a)
		}
	}
	next, _ := w.Stream(t, "")
	webuitest.Await(t, next, "state", `"differ":1`)
	w.MustPost(t, "links", `{"do":"heal"}`)
	webuitest.Await(t, next, "state", `"differ":0,"conflicts":1`)
	read := w.Op(t, `{"do":"get","keyspace":"carts","key":"k","client":"c","at":"n2"}`)
	if len(read.Values) != 2 {
		t.Fatalf("the conflict is %+v", read)
	}
	w.Op(t, `{"do":"put","keyspace":"carts","key":"k","value":"both","client":"c","at":"n2","session":%q,"context":%q}`, read.Session, read.Context)
	for holding(t, w, "carts", "k", "both") < 5 {
		webuitest.Await(t, next, "state", "") // wait for the next change
	}
}

// holding returns the number of replicas that hold exactly this value.
func holding(t *testing.T, w *webuitest.Cluster, keyspace, key, value string) (n int) {
	t.Helper()
	var view struct {
		Replicas []struct{ Values []struct{ Text string } }
	}
	must(t, json.Unmarshal([]byte(w.MustPost(t, "key", fmt.Sprintf(`{"keyspace":%q,"key":%q}`, keyspace, key))), &view))
	for _, r := range view.Replicas {
		if len(r.Values) == 1 && r.Values[0].Text == value {
			n++
		}
	}
	return n
}

func TestANodeIsKilledAndComesBack(t *testing.T) {
	linktest.Long(t)
	w := webuitest.Demo(t)
	next, _ := w.Stream(t, "")
	webuitest.Await(t, next, "state", `"id":"n5","state":"ready"`)
	w.MustPost(t, "node", `{"do":"kill","node":"n5"}`)
	webuitest.Await(t, next, "log", "n5 is not responding")
	w.MustPost(t, "node", `{"do":"restart","node":"n5"}`)
	webuitest.Await(t, next, "log", "n5 is ready")
	w.MustPost(t, "node", `{"do":"skew","node":"n5","skew_ms":30000}`)
	webuitest.Await(t, next, "state", `"skew_ms":30000`)
	w.MustPost(t, "links", `{"do":"heal"}`) // resets links and clocks
	webuitest.Await(t, next, "log", "the clock of n5 is correct")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
