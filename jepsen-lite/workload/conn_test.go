package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// answering returns a connection to a node that answers each request with the next answer, and then
// closes the connection. Without answers the node cannot be reached.
func answering(t *testing.T, answers ...string) *conn {
	c := &conn{dial: func(context.Context) (net.Conn, error) {
		if len(answers) == 0 {
			return nil, errors.New("connection refused")
		}
		client, node := net.Pipe()
		go func() {
			defer node.Close()
			for _, a := range answers {
				_, _ = node.Read(make([]byte, 4096))
				_, _ = io.WriteString(node, a)
			}
		}()
		return client, nil
	}}
	t.Cleanup(c.close)
	return c
}

func response(status int, body string) string {
	return fmt.Sprintf("HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
}

func TestHTTPWriteFailsOnlyIfTheAnswerProvesIt(t *testing.T) {
	done := response(200, `{"outcome":"ok","revision":7}`)
	for name, c := range map[string]struct {
		answers []string
		want    store.Outcome
	}{
		"applied":             {[]string{done}, store.OK},
		"not connected":       {nil, store.Failed},
		"refused":             {[]string{response(503, `{"code":"Unavailable","maybe_applied":false}`)}, store.Failed},
		"timed out":           {[]string{response(504, `{"code":"Unknown","maybe_applied":true}`)}, store.Unclear},
		"maybe applied":       {[]string{response(503, `{"code":"Unavailable","maybe_applied":true}`)}, store.Unclear},
		"no maybe_applied":    {[]string{response(503, `{"code":"Unavailable"}`)}, store.Unclear},
		"an unknown code":     {[]string{response(503, `{"code":"New","maybe_applied":false}`)}, store.Unclear},
		"no JSON":             {[]string{response(502, "Bad Gateway")}, store.Unclear},
		"200 without outcome": {[]string{response(200, "{}")}, store.Unclear},
		"half an answer":      {[]string{done[:len(done)-5]}, store.Unclear},
		"no answer":           {[]string{""}, store.Unclear},
	} {
		k := &httpKeyspace{conn: answering(t, c.answers...), space: cpSpace}
		put := step{kind: history.Put, space: cpSpace, key: "k", value: "v"}
		if a, _ := put.sendTo(t.Context(), k, nil); a.Outcome != c.want {
			t.Errorf("%s: %s (%s), want %s", name, a.Outcome, a.Code, c.want)
		}
	}
}

func TestHTTPReadShowsAbsenceOnlyIfTheAnswerSaysSo(t *testing.T) {
	for body, want := range map[string]store.Outcome{
		`{"code":"NotFound","maybe_applied":false,"found":false,"revision":3}`: store.OK,
		`{"code":"NotFound","maybe_applied":false}`:                            store.Failed, // no such route
	} {
		k := &httpKeyspace{conn: answering(t, response(404, body)), space: cpSpace}
		get := step{kind: history.Get, space: cpSpace, key: "k", level: store.Strong}
		if a, saw := get.sendTo(t.Context(), k, nil); a.Outcome != want || saw.known != (want == store.OK) || len(saw.values) > 0 {
			t.Errorf("%s: %s, %+v", body, a.Outcome, saw)
		}
	}
}

func TestRedisWriteFailsOnlyIfTheAnswerProvesIt(t *testing.T) {
	const untilExec = "+OK|+OK|$3\r\nold|+OK|+QUEUED|" // SELECT, WATCH, GET, MULTI, SET
	for name, c := range map[string]struct {
		kind    history.Kind
		answers string // separated by bars; the first is that of SELECT
		want    store.Outcome
		saw     string
	}{
		"applied":                  {history.Put, "+OK|+OK", store.OK, ""},
		"not selected":             {history.Put, "-UNKNOWN Unknown", store.Failed, ""},
		"refused":                  {history.Put, "+OK|-TRYAGAIN Unavailable", store.Failed, ""},
		"timed out":                {history.Put, "+OK|-UNKNOWN Unknown", store.Unclear, ""},
		"an unknown error":         {history.Put, "+OK|-NEW word", store.Unclear, ""},
		"a reply of another kind":  {history.Put, "+OK|:1", store.Unclear, ""},
		"no answer":                {history.Put, "+OK", store.Unclear, ""},
		"swapped":                  {history.CAS, untilExec + "*1\r\n+OK", store.OK, ""},
		"no answer to WATCH":       {history.CAS, "+OK", store.Failed, ""},
		"no answer to EXEC":        {history.CAS, strings.TrimSuffix(untilExec, "|"), store.Unclear, ""},
		"an error within EXEC":     {history.CAS, untilExec + "*1\r\n-ERR part", store.Unclear, ""},
		"another value":            {history.CAS, "+OK|+OK|$5\r\nother|+OK", store.Failed, "other"},
		"a change after the watch": {history.CAS, untilExec + "*-1|+OK|$5\r\nother|+OK", store.Failed, "other"},
	} {
		answers := strings.Split(strings.ReplaceAll(c.answers, "|", "\r\n|")+"\r\n", "|")
		k := redisKeyspace{conn: answering(t, answers...), name: "ks"}
		a, _ := k.send(t.Context(), step{kind: c.kind, space: cpSpace, key: "k", value: "new", expect: "old"})
		if a.Outcome != c.want || a.Value != c.saw || (a.Code == store.Conflict) != (c.saw != "") {
			t.Errorf("%s: %s (%s) and the value %q, want %s and %q", name, a.Outcome, a.Code, a.Value, c.want, c.saw)
		}
	}
}
