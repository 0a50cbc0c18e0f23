package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// Writes and deletes by other clients must not make the checkers report lost data.
func TestWhatSomebodyElseDidIsNoLoss(t *testing.T) {
	linktest.Long(t)
	w := webuitest.Demo(t)
	next, _ := w.Stream(t, "")
	webuitest.Await(t, next, "state", `"state":"ready"`)
	shell, err := w.Client(t.Context(), "")
	must(t, err)
	defer shell.Close()
	for _, keyspace := range []string{"orders", "carts"} {
		put := w.Op(t, `{"do":"put","keyspace":%q,"key":"mine","value":"v1","client":"c","timeout_ms":10000}`, keyspace)
		var item client.Item
		for !item.Found { // the replica may not have the value yet, and a delete removes only values that were read
			item, err = shell.Keyspace(keyspace).Get(t.Context(), "mine", client.WithTimeout(10*time.Second))
			must(t, err)
		}
		var of []client.Option
		if keyspace == "carts" {
			of = append(of, client.WithContext(item.Context))
		}
		_, err = shell.Keyspace(keyspace).Delete(t.Context(), "mine", append(of, client.WithTimeout(10*time.Second))...)
		must(t, err)
		for found := true; found; { // until the delete has reached the replica that answers
			var read struct{ Found *bool }
			must(t, json.Unmarshal([]byte(w.MustPost(t, "op", `{"do":"get","keyspace":"`+keyspace+`","key":"mine","client":"c","session":"`+put.Session+`","timeout_ms":10000}`)), &read))
			found = read.Found == nil || *read.Found
		}
	}
	for {
		_, data := webuitest.Await(t, next, "verdict", "")
		if strings.Contains(data, `"verdict":"fail"`) {
			t.Fatalf("the store is accused: %s", data)
		}
		if strings.Contains(data, "orders/mine: another client has also written it") && strings.Contains(data, "carts/mine: another client has also written it") {
			return
		}
	}
}

// A second operation of a session is rejected while the first is in progress, because it needs the
// token that the first one returns.
func TestASessionDoesOneOperationAtATime(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	w := webuitest.Demo(t)
	next, _ := w.Stream(t, "")
	w.MustPost(t, "links", `{"do":"partition","what":"n1,n2|n3,n4,n5"}`)
	first := make(chan string, 1)
	go func() {
		_, answer := w.Post(t, "op", `{"do":"put","keyspace":"orders","key":"k","value":"v1","client":"c","at":"n1","timeout_ms":10000}`)
		first <- answer
	}()
	webuitest.Await(t, next, "began", `"value":"v1"`)
	if status, answer := w.Post(t, "op", `{"do":"put","keyspace":"carts","key":"k","value":"v2","client":"c"}`); status != 503 || !strings.Contains(answer, "one at a time") {
		t.Errorf("a second operation is answered %d %s", status, answer)
	}
	w.Op(t, `{"do":"put","keyspace":"carts","key":"k","value":"v3","client":"d"}`)
	w.MustPost(t, "links", `{"do":"heal"}`)
	<-first
	w.Op(t, `{"do":"put","keyspace":"carts","key":"k","value":"v4","client":"c"}`)
}

// failingCluster is a cluster in which Dump fails on n3 while on is set.
type failingCluster struct {
	*localcluster.Memory
	on *atomic.Bool
}

func (d failingCluster) Admin(name string) (kvpb.AdminClient, error) {
	admin, err := d.Memory.Admin(name)
	if name == "n3" {
		admin = failingAdmin{admin, d.on}
	}
	return admin, err
}

type failingAdmin struct {
	kvpb.AdminClient
	on *atomic.Bool
}

func (s failingAdmin) Dump(ctx context.Context, r *kvpb.DumpRequest, opts ...grpc.CallOption) (*kvpb.DumpResponse, error) {
	if s.on.Load() {
		return nil, errors.New("not now")
	}
	return s.AdminClient.Dump(ctx, r, opts...)
}

// An incomplete comparison is repeated even if there was no write.
func TestAReplicaThatDidNotTellIsAskedAgain(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	w := webuitest.Demo(t)
	var on atomic.Bool
	on.Store(true)
	p := webui.New(webui.Config{Name: "deaf", Cluster: failingCluster{w.Memory, &on}})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx) }()
	defer func() { cancel(); must(t, <-ended) }()
	server := httptest.NewServer(p.Handler())
	defer server.Close()
	other := &webuitest.Cluster{Addr: strings.TrimPrefix(server.URL, "http://")}
	next, leave := other.Stream(t, "")
	defer leave()
	webuitest.Await(t, next, "state", `"differ":0,"conflicts":0,"partly":true`)
	on.Store(false)
	for partly := true; partly; {
		_, data := webuitest.Await(t, next, "state", "")
		partly = strings.Contains(data, `"partly":true`)
	}
}

// Cutting a link twice adds one rule, and healing one link leaves the others cut.
func TestLinksAreCutOnceAndHealedOneByOne(t *testing.T) {
	t.Parallel()
	w := webuitest.Demo(t)
	next, _ := w.Stream(t, "")
	cut := func(rules string) string { return `"rules":[` + rules + `]` }
	one := `{"from":"n1","to":"n2","action":"hole"}`
	back := `{"from":"n2","to":"n1","action":"hole"}`
	w.MustPost(t, "links", `{"do":"cut","what":"n1->n2"}`)
	webuitest.Await(t, next, "state", cut(one))
	w.MustPost(t, "links", `{"do":"cut","what":"n1<->n2"}`)
	webuitest.Await(t, next, "state", cut(one+","+back))
	w.MustPost(t, "links", `{"do":"cut","what":"n3->n4"}`)
	w.MustPost(t, "links", `{"do":"heal","what":"n1<->n2"}`)
	webuitest.Await(t, next, "state", cut(`{"from":"n3","to":"n4","action":"hole"}`))
}
