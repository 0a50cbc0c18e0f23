package clustertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// inside lets the cluster settle, and returns the replicas of a key.
func (p *virtualPage) inside(keyspace, key string) (replicas []inside.Replica) {
	p.t.Helper()
	time.Sleep(2 * time.Second)
	must(p.t, json.Unmarshal([]byte(p.post("inside", `{"keyspace":%q,"key":%q}`, keyspace, key)), &replicas))
	return replicas
}

func TestInsideShowsTheLogsOfTheKeysGroup(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Replicas: 3, Groups: 4})
		for i := range 8 {
			p.post("op", `{"do":"put","keyspace":"orders","key":"k%d","value":"v","client":"c"}`, i)
		}
		for range inside.MaxEntries {
			p.post("op", `{"do":"put","keyspace":"orders","key":"k0","value":%q,"client":"c"}`, strings.Repeat("é", 50_000))
		}
		replicas := p.inside("orders", "k0")
		if len(replicas) != 3 {
			t.Fatalf("the replicas are %+v", replicas)
		}
		for _, r := range replicas {
			wrong := func(e inside.Entry) bool {
				return e != inside.Entry{Index: e.Index, Term: r.Term, Committed: true, Op: "put", Key: "k0", Value: strings.Repeat("é", 40) + "…"}
			}
			if len(r.Log) != inside.MaxEntries || slices.ContainsFunc(r.Log, wrong) || !slices.Equal(r.Log, replicas[0].Log) {
				t.Errorf("%s has %+v", r.Node, r)
			}
		}

		first := replicas[0]
		must(t, p.cluster.Kill(t.Context(), first.Node))
		if got := p.inside("orders", "k0"); got[0].Problem != "does not respond" || got[1].Role != "leader" && got[2].Role != "leader" {
			t.Errorf("without %s: %+v", first.Node, got)
		}
		must(t, p.cluster.Restart(t.Context(), first.Node))
		if got := p.inside("orders", "k0"); got[0].Commit < first.Commit || !slices.Equal(got[0].Log, got[1].Log) {
			t.Errorf("after a restart: %+v", got)
		}

		for _, body := range []string{`{"keyspace":"orders","key":""}`, `{"keyspace":"nosuch","key":"k"}`, `{"keyspace":"_catalog","key":"k"}`} {
			r, w := httptest.NewRequest(http.MethodPost, "http://localhost/api/inside", strings.NewReader(body)), httptest.NewRecorder()
			r.Header.Set("Content-Type", "application/json")
			if p.handler.ServeHTTP(w, r); w.Code != http.StatusBadRequest {
				t.Errorf("%s: %d %s", body, w.Code, w.Body)
			}
		}
	})
}

func TestInsideNamesDotsAfterTheirNodes(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		p := newVirtualPage(t, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 5, Conflict: "siblings"})
		put := func(at, value string) {
			p.post("op", `{"do":"put","keyspace":"carts","key":"k","value":%q,"client":%q,"at":%[2]q,"blind":true}`, value, at)
		}
		p.post("links", `{"do":"isolate","what":"n1"}`)
		put("n1", "a")
		put("n2", "b")
		if got, want := inside.Summary(p.inside("carts", "k")[:2]), "n1 has {n1: 1} and “a” n1:1; n2 has {n2: 1} and “b” n2:1"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		p.post("links", `{"do":"heal"}`)
		time.Sleep(time.Second)
		must(t, p.cluster.Restart(t.Context(), "n2"))
		for range inside.MaxSiblings - 2 {
			put("n2", "c")
		}
		got := p.inside("carts", "k")[4]
		if dots := fmt.Sprint(got.Siblings[:3]); dots != "[{n1:1 a} {n2:1 b} {n2 (2):1 c}]" || got.Vector["n2 (2)"] != inside.MaxSiblings-2 {
			t.Errorf("after a restart of n2: %+v", got)
		}
		put("n3", "d")
		if got := p.inside("carts", "k")[4]; len(got.Siblings) != inside.MaxSiblings || got.MoreSiblings != 1 {
			t.Errorf("with a sibling too many: %+v", got)
		}
	})
}
