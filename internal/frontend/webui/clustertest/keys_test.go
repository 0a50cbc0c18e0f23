package clustertest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// keysPage is the page of three nodes in virtual time.
type keysPage struct {
	t       *testing.T
	cluster *localcluster.Memory
	client  *client.Client
	handler http.Handler
}

type object = map[string]any

func withKeysPage(t *testing.T, test func(*testing.T, *keysPage)) {
	t.Helper()
	linktest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: 3, Latency: time.Millisecond})
		must(t, err)
		defer func() { must(t, m.Close()) }()
		c, err := m.Client(ctx, "")
		must(t, err)
		defer c.Close()
		page, ended := webui.New(webui.Config{Cluster: m}), make(chan error)
		go func() { ended <- page.Run(ctx) }()
		defer func() { cancel(); must(t, <-ended) }()
		test(t, &keysPage{t, m, c, page.Handler()})
	})
}

func (p *keysPage) create(cfg client.KeyspaceConfig) *client.Keyspace {
	p.t.Helper()
	k, err := p.client.CreateKeyspace(p.t.Context(), cfg)
	must(p.t, err)
	return k
}

// keysAnswer has the fields of all answers of the browser of keys.
type keysAnswer struct {
	Error   struct{ Code store.Code }
	Entries []struct{ Key string }
	More    bool
	Stale   bool
	Digest  string
	From    []string

	At, Version string
	Values      [][]byte
	TTLs        []float64 `json:"ttls_ms"`
	Replicas    []struct{ Node, State string }

	Changes  []struct{ Did string }
	Complete bool
	Reach    string
}

func (p *keysPage) ask(route string, request object) (a keysAnswer) {
	p.t.Helper()
	body, err := json.Marshal(request)
	must(p.t, err)
	r := httptest.NewRequestWithContext(p.t.Context(), http.MethodPost, "http://localhost/api/"+route, bytes.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	must(p.t, json.Unmarshal(w.Body.Bytes(), &a))
	return a
}

// get returns the key k, a second after the last write.
func (p *keysPage) get(keyspace string) keysAnswer {
	p.t.Helper()
	time.Sleep(time.Second)
	return p.ask("keys/get", object{"keyspace": keyspace, "key": "k"})
}

// edit changes the key k as it was seen, and returns the code of the error.
func (p *keysPage) edit(keyspace string, seen keysAnswer, do, field, value string) store.Code {
	p.t.Helper()
	request := object{"keyspace": keyspace, "key": "k", "do": do, "field": field, "value": []byte(value), "version": seen.Version, "at": seen.At}
	return p.ask("keys/edit", request).Error.Code
}

// put is an edit that must succeed.
func (p *keysPage) put(keyspace string, seen keysAnswer, value string) {
	p.t.Helper()
	if code := p.edit(keyspace, seen, "put", "", value); code != "" {
		p.t.Fatalf("the put has failed with %s", code)
	}
}

func (a keysAnswer) text() string { return string(bytes.Join(a.Values, []byte(","))) }

func TestEditIsRefusedAfterAChange(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		for _, c := range []struct {
			policy        store.Policy
			do            string
			first, second [2]string // field and value
			want          string
		}{
			{0, "put", [2]string{"", ""}, [2]string{"", "\xff\x00"}, "\xff\x00"},
			{store.LWW, "put", [2]string{"", "a"}, [2]string{"", "b"}, "b"},
			{store.Siblings, "put", [2]string{"", "a"}, [2]string{"", "b"}, "b"},
			{store.Set, "put", [2]string{"a", ""}, [2]string{"b", ""}, "a,b"},
			{store.Map, "put", [2]string{"f", "a"}, [2]string{"f", "b"}, "b"},
			{store.Counter, "increment", [2]string{"", "5"}, [2]string{"", "-2"}, "3"},
		} {
			cfg := client.KeyspaceConfig{Name: "cp", Mode: store.CP}
			if c.policy != 0 {
				cfg = client.KeyspaceConfig{Name: c.policy.String(), Mode: store.AP, Policy: c.policy}
			}
			name := p.create(cfg).Name()
			expect := func(what string, got, want store.Code) {
				t.Helper()
				if got != want {
					t.Errorf("%s: %s returns %q, want %q", name, what, got, want)
				}
			}
			absent := p.get(name)
			expect("the first write", p.edit(name, absent, c.do, c.first[0], c.first[1]), "")
			first := p.get(name)
			expect("the second write", p.edit(name, first, c.do, c.second[0], c.second[1]), "")
			for _, old := range []keysAnswer{absent, first} {
				expect("a late delete", p.edit(name, old, "delete", "", ""), store.Conflict)
				if c.do == "put" {
					expect("a late put", p.edit(name, old, c.do, c.first[0], c.first[1]), store.Conflict)
				}
			}
			second := p.get(name)
			expect("the delete", p.edit(name, second, "delete", "", ""), "")
			if left := p.get(name); second.text() != c.want || left.Version != "" {
				t.Errorf("%s: the key had %q, want %q; after the delete it has %q", name, second.text(), c.want, left.text())
			}
		}
	})
}

func TestEditKeepsTheTTL(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		for field, configs := range map[string][]client.KeyspaceConfig{
			"":  {{Name: "cp", Mode: store.CP}, {Name: "lww", Mode: store.AP}},
			"f": {{Name: "map", Mode: store.AP, Policy: store.Map}},
		} {
			for _, cfg := range configs {
				_, err := p.create(cfg).Write(t.Context(), store.Command{Op: store.Put, Key: "k", Field: field, Value: []byte("old"), TTL: time.Minute})
				must(t, err)
				code := p.edit(cfg.Name, p.get(cfg.Name), "put", field, "new")
				if now := p.get(cfg.Name); now.text() != "new" || len(now.TTLs) != 1 || now.TTLs[0] < 50_000 || now.TTLs[0] > 59_000 {
					t.Errorf("%s: the edit returns %q, and the key is %+v", cfg.Name, code, now)
				}
			}
		}
	})
}

func TestEditIsRefusedInALaterKeyspaceOfTheSameName(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		large := strings.Repeat("\x00", store.MaxValue)
		fill := func() keysAnswer {
			p.create(client.KeyspaceConfig{Name: "data", Mode: store.CP})
			p.put("data", keysAnswer{}, large)
			return p.get("data")
		}
		seen := fill()
		if again := p.ask("keys/get", object{"keyspace": "data", "key": "k", "known": seen.Version}); seen.text() != large || again.Values != nil {
			t.Errorf("the value has %d bytes, and is sent again with %d", len(seen.text()), len(again.text()))
		}
		must(t, p.client.DeleteKeyspace(t.Context(), "data"))
		if code := p.get("data").Error.Code; code != store.NoSuchKeyspace {
			t.Errorf("the key of a deleted keyspace returns %q", code)
		}
		if later := fill(); later.text() != large || p.edit("data", seen, "delete", "", "") != store.Conflict {
			t.Errorf("the later keyspace had %d bytes, and the delete was not refused", len(later.text()))
		}
	})
}

func TestListingIsInPagesAndWaitsForAChange(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		k := p.create(client.KeyspaceConfig{Name: "data", Mode: store.CP, Groups: 4})
		var puts []store.Command
		var want, got []string
		for i := range 120 {
			entry := fmt.Sprintf("a/%03d", i) + strings.Repeat("/", i%2)
			want, puts = append(want, entry), append(puts, store.Command{Op: store.Put, Key: entry + strings.Repeat("x/y", i%2)})
		}
		_, err := k.Batch(t.Context(), puts)
		must(t, err)
		first := p.ask("keys/list", object{"keyspace": "data", "prefix": "a/"})
		request := object{"keyspace": "data", "prefix": "a/", "after": want[99]}
		second := p.ask("keys/list", request)
		for _, e := range slices.Concat(first.Entries, second.Entries) {
			got = append(got, e.Key)
		}
		if !slices.Equal(got, want) || !first.More || second.More {
			t.Fatalf("the pages are %+v and %+v", first, second)
		}
		request["known"] = second.Digest
		written := make(chan error)
		time.AfterFunc(3*time.Second, func() { _, err := k.Put(t.Context(), "a/z", nil); written <- err })
		changed := p.ask("keys/list", request)
		if must(t, <-written); len(changed.Entries) != 21 {
			t.Errorf("a listing that waits for a change returns %+v", changed)
		}
	})
}

func TestKeysShowWithoutAMajority(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		_, err := p.create(client.KeyspaceConfig{Name: "data", Mode: store.CP}).Put(t.Context(), "k", []byte("v"))
		must(t, err)
		p.get("data")
		must(t, p.cluster.Kill(t.Context(), "n1"))
		must(t, p.cluster.Kill(t.Context(), "n3"))
		key := p.get("data")
		if got := fmt.Sprint(key.Replicas); key.text() != "v" || got != "[{n1 unreachable} {n2 same} {n3 unreachable}]" {
			t.Errorf("the key is %+v", key)
		}
		if l := p.ask("keys/list", object{"keyspace": "data"}); len(l.Entries) != 1 || !l.Stale {
			t.Errorf("the listing is %+v", l)
		}
		if h := p.ask("keys/history", object{"keyspace": "data", "key": "k"}); h.Error.Code != store.Unavailable {
			t.Errorf("the history is %+v", h)
		}
	})
}

func TestEditOnOneSideOfACutKeepsTheOtherSide(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		p.create(client.KeyspaceConfig{Name: "data", Mode: store.AP, Policy: store.Siblings})
		p.ask("links", object{"do": "isolate", "what": "n3"})
		p.put("data", keysAnswer{At: "n3"}, "far")
		if key := p.get("data"); key.At != "n3" || fmt.Sprint(key.Replicas) != "[{n1 differs} {n2 differs} {n3 same}]" {
			t.Errorf("during the cut the key is %+v", key)
		}
		p.put("data", keysAnswer{At: "n1"}, "near")
		p.ask("links", object{"do": "heal"})
		time.Sleep(10 * time.Second)
		both := p.get("data")
		if code := p.edit("data", both, "put", "", "merged"); len(both.Values) != 2 || p.get("data").text() != "merged" {
			t.Errorf("the siblings are %q, and their resolution returns %q", both.text(), code)
		}
	})
}

func TestHistorySaysThatItIsAPart(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		k := p.create(client.KeyspaceConfig{Name: "data", Mode: store.CP})
		for i := range 22 {
			_, err := k.Put(t.Context(), "k", nil)
			must(t, err)
			if h := p.ask("keys/history", object{"keyspace": "data", "key": "k"}); h.Complete != (i < 20) || len(h.Changes) != min(i+1, 20) || h.Reach == "" {
				t.Fatalf("after %d writes the history is %+v", i+1, h)
			}
		}
	})
}

func TestListAndHistoryNameTheirReplica(t *testing.T) {
	withKeysPage(t, func(t *testing.T, p *keysPage) {
		p.create(client.KeyspaceConfig{Name: "data", Mode: store.AP})
		if l := p.ask("keys/list", object{"keyspace": "data"}); len(l.From) != 1 || l.From[0] == "" {
			t.Errorf("the empty listing is %+v", l)
		}
		p.ask("links", object{"do": "isolate", "what": "n3"})
		p.put("data", keysAnswer{At: "n3"}, "far")
		for range 3 { // also after n3 has noticed the partition
			for at, want := range map[string]string{"": "n3", "nosuch": "n3", "n1": "n1", "n2": "n2", "n3": "n3"} {
				h := p.ask("keys/history", object{"keyspace": "data", "key": "k", "at": at})
				if h.At != want || h.Complete || (len(h.Changes) == 1) != (want == "n3") {
					t.Errorf("the history at %q is %+v", at, h)
				}
			}
			if l := p.ask("keys/list", object{"keyspace": "data"}); len(l.From) == 0 || (len(l.Entries) == 1) != slices.Contains(l.From, "n3") {
				t.Errorf("the listing is %+v", l)
			}
		}
		p.ask("links", object{"do": "heal"})
		time.Sleep(10 * time.Second)
		if h := p.ask("keys/history", object{"keyspace": "data", "key": "k", "at": "n1"}); !h.Complete || len(h.Changes) != 1 {
			t.Errorf("after the partition the history is %+v", h)
		}
	})
}
