package workload

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

var cpSpace = &shard.Keyspace{Name: "orders", Mode: store.CP, Groups: 1}

func TestOutcomesAreRecordedAsTheContractHasThem(t *testing.T) {
	for _, c := range []struct {
		err     error
		outcome store.Outcome
		code    store.Code
	}{
		{nil, store.OK, ""},
		{&store.Error{Code: store.Conflict}, store.Failed, store.Conflict},
		{&store.Error{Code: store.Unavailable}, store.Failed, store.Unavailable},
		{&store.Error{Code: store.Unknown}, store.Unclear, store.Unknown},
		{&store.Error{Code: store.NotReplicated}, store.Unclear, store.NotReplicated},
		{errors.New("nobody classified this"), store.Unclear, store.Unknown},
	} {
		a, _ := step{kind: history.Put, space: cpSpace}.wrote(store.Result{}, c.err)
		if a.Outcome != c.outcome || a.Code != c.code {
			t.Errorf("%v is recorded as %s %s", c.err, a.Outcome, a.Code)
		}
	}
}

func TestAFailedCASTellsWhatItSaw(t *testing.T) {
	cas := step{kind: history.CAS, space: cpSpace, key: "k", expect: "v1", value: "v2"}
	a, saw := cas.wrote(store.Result{Found: true, Value: []byte("v7"), Revision: 9}, &store.Error{Code: store.Conflict})
	if a.Found == nil || !*a.Found || a.Value != "v7" || *a.Revision != 9 || !saw.known || saw.values[0] != "v7" {
		t.Errorf("%+v, %+v", a, saw)
	}
	a, saw = cas.wrote(store.Result{Revision: 9}, &store.Error{Code: store.Conflict})
	if a.Found == nil || *a.Found || a.Value != "" || !saw.known || len(saw.values) != 0 {
		t.Errorf("absent: %+v, %+v", a, saw)
	}
}

func TestAWriteTellsItsRevisions(t *testing.T) {
	a, _ := step{kind: history.Put, space: cpSpace}.wrote(store.Result{Revision: 9}, nil)
	if *a.Revision != 9 || *a.Replaced != 0 {
		t.Errorf("%+v", a)
	}
}

func TestAReadTellsRevisionLevelAndNode(t *testing.T) {
	get := step{kind: history.Get, space: cpSpace, key: "k"}
	page := store.Page{Revision: 30, Proof: store.Proof{Node: "n2", Served: store.Strong}}
	a, _ := get.read(page, nil)
	if *a.Found || *a.Revision != 30 || a.Served != "strong" || a.ServedBy != "n2" {
		t.Errorf("absent: %+v", a)
	}
	page.Items = []store.Item{{Key: "k", Values: [][]byte{[]byte("v1")}, Revision: 12}}
	if a, _ = get.read(page, nil); !*a.Found || a.Value != "v1" || *a.Revision != 12 {
		t.Errorf("there: %+v", a)
	}
}

// The context of a read on lww covers the hidden siblings, so the write that follows covers them
// too.
func TestAWriteCoversAllThatItsReadWasGiven(t *testing.T) {
	lww := &shard.Keyspace{Name: "lww", Mode: store.AP, Policy: store.LWW, Groups: 1}
	get := step{kind: history.Get, space: lww, key: "k"}
	a, saw := get.read(store.Page{Context: store.Entry("c"), Items: []store.Item{{
		Key: "k", Values: [][]byte{[]byte("v2")},
		Siblings: []store.Sibling{{Value: []byte("v1")}, {Value: []byte("v2")}},
	}}}, nil)
	if a.Value != "v2" || len(a.Values) != 1 || a.Revision != nil || a.Context == "" {
		t.Errorf("read: %+v", a)
	}
	put := step{kind: history.Put, space: lww, key: "k", value: "v3", covers: &saw}
	if c := put.call(); len(c.Covers) != 2 || c.Conflict != "lww" || string(put.command().Context) != "c" {
		t.Errorf("write: %+v", c)
	}
}

// The context of a write holds the write's own dot. The session token has the cluster id, which is
// needed to read it.
func TestAWriteOnAPTellsItsName(t *testing.T) {
	group := store.GroupID{Keyspace: 7}
	lww := &shard.Keyspace{Name: "lww", ID: 7, Mode: store.AP, Policy: store.LWW, Groups: 1}
	cluster := strings.Repeat("ab", 16)
	tok := token.Token{Cluster: cluster, Epoch: 2}
	entry := token.EncodeEntry([]token.Component{{ID: 0x1f, N: 9}})
	if err := errors.Join(tok.Wrote(group, entry), tok.Read(group, entry)); err != nil {
		t.Fatal(err)
	}
	sealed, err := token.SealContext(cluster, 2, group, token.OfKey("k"), token.EncodeEntry([]token.Component{{ID: 0, N: 1}, {ID: 0x1f, N: 9}}))
	if err != nil {
		t.Fatal(err)
	}
	put := step{kind: history.Put, space: lww, key: "k"}
	a, saw := put.wrote(store.Result{Found: true, Context: sealed, Proof: store.Proof{Group: group}}, nil)
	if got := put.dot(a, saw.name, tok.String()); got != "000000000000001f:9" || !*a.Found {
		t.Errorf("the write is %q, %+v", got, a)
	}
	if got := vectorOf(tok.String(), group); got != "000000000000001f:9" {
		t.Errorf("the session has seen %q", got)
	}
	for _, wrong := range []string{"", "no token"} {
		if got := put.dot(a, saw.name, wrong); got != "" {
			t.Errorf("with the token %q it is %q", wrong, got)
		}
	}
}

func TestAReadOfAMapTellsItsFields(t *testing.T) {
	space := &shard.Keyspace{Name: "m", Mode: store.AP, Policy: store.Map, Groups: 1}
	a, _ := step{kind: history.Get, space: space, key: "k"}.read(store.Page{Items: []store.Item{{
		Key: "k", Fields: []string{"f", "g"}, Values: [][]byte{[]byte("v1"), []byte("v2")},
	}}}, nil)
	if !slices.Equal(a.Fields, []string{"f", "g"}) || !slices.Equal(a.Values, []string{"v1", "v2"}) {
		t.Errorf("%+v", a)
	}
	remove := step{kind: history.Remove, space: space, key: "k", field: "f", value: "d1"}
	if c := remove.call(); c.Field != "f" || c.Value != "d1" || remove.command().Field != "f" || remove.command().Op != store.Delete {
		t.Errorf("%+v, %+v", c, remove.command())
	}
}

func TestLeaseIsUsedInTheGroupThatGrantedIt(t *testing.T) {
	cfg := Config{Workload: "ttl", Keyspaces: Keyspaces("ttl", "x"), Clients: 1, Seed: 1}
	script := cfg.newProcesses(nodes{"n1"}, nil)[0].script
	afterMigration := store.Result{Lease: 7, Proof: store.Proof{Group: store.GroupID{Keyspace: 9, Shard: 2}}}
	used := map[history.Kind]bool{}
	for range 1000 {
		switch s := script.next(); s.kind {
		case history.Put:
			_, saw := s.wrote(afterMigration, nil)
			script.observe(s, saw)
		case history.KeepAlive, history.Revoke:
			used[s.kind] = true
			if want := (leaseRef{id: 7, shard: 2}); s.lease != want {
				t.Fatalf("%s of %+v, want %+v", s.kind, s.lease, want)
			}
		}
	}
	if len(used) != 2 {
		t.Errorf("the script sent only %v", used)
	}
}
