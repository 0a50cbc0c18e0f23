package main

import (
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"
)

// visitor is a browser that keeps its cookie when it goes from one shop to another.
type visitor struct {
	t      *testing.T
	cookie map[string]*http.Cookie
}

// sends sends a request and returns the response.
func (v visitor) sends(s *Shop, method, url string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(v.t.Context(), method, url, nil)
	for _, c := range v.cookie {
		r.AddCookie(c)
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		v.cookie[c.Name] = c
	}
	return w
}

// asks sends a request, and checks the status and the words in the answer.
func (v visitor) asks(s *Shop, method, url string, status int, words string) {
	v.t.Helper()
	if w := v.sends(s, method, url); w.Code != status || !strings.Contains(w.Body.String(), words) {
		v.t.Errorf("%s %s: %d %s, want %d and %s", method, url, w.Code, w.Body, status, words)
	}
}

// openShops starts a cluster with a shop at each node.
func openShops(t *testing.T) (*clienttest.Cluster, map[string]*Shop) {
	c := clienttest.Start(t, clienttest.Config{Nodes: 3, Record: true, Seed: 1})
	c.Create(clienttest.Keyspace{Name: "stock", Mode: store.CP})
	c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP, Policy: store.Set})
	shops := map[string]*Shop{}
	for _, node := range c.Nodes() {
		s, err := New(t.Context(), c.At(node))
		if err != nil {
			t.Fatal(err)
		}
		shops[node] = s
	}
	return c, shops
}

// With the level Eventual for the carts, this test fails and shows the visitor who missed an own write.
func TestClaimsDuringRandomFaults(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c, shops := openShops(t)
		visitor{t, map[string]*http.Cookie{}}.asks(shops["n1"], "PUT", "/stock/tea?left=1000", 204, "")
		c.RunWithFaults(10*time.Second, func(node string, _ *client.Client) {
			v, user := visitor{t, map[string]*http.Cookie{}}, rand.Text()[:8]
			v.sends(shops[node], "PUT", "/orders/tea/"+user+"?user="+user)
			v.sends(shops[node], "POST", "/carts/"+user+"/cup")
			for _, shop := range shops { // as behind a load balancer
				visitor{t, map[string]*http.Cookie{}}.sends(shop, "GET", "/stock/tea")
				v.sends(shop, "GET", "/carts/"+user)
			}
		})
		c.Check("read-your-writes", "carts")
		if c.Violation("linearizable", "stock") == "" {
			t.Error("no shop has shown an outdated stock during a partition")
		}
	})
}

func TestShopDuringACut(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c, shops := openShops(t)
		here, there := shops["n1"], shops["n2"]
		ann, bob := visitor{t, map[string]*http.Cookie{}}, visitor{t, map[string]*http.Cookie{}}

		ann.asks(here, "PUT", "/stock/teapot?left=2", 204, "")
		ann.asks(here, "POST", "/carts/ann/teapot", 204, "")
		ann.asks(there, "GET", "/carts/ann", 200, `["teapot"]`) // at once, at another node
		ann.asks(there, "PUT", "/orders/teapot/o1?user=ann", 200, "true")
		ann.asks(here, "PUT", "/orders/teapot/o1?user=ann", 200, "true") // asked twice, sold once
		ann.asks(here, "GET", "/stock/teapot", 200, `"left":1,"perhaps_outdated":false`)

		c.Settle() // or ann would have seen what n1 has not
		c.Cut("n1|n2,n3")
		ann.asks(here, "POST", "/carts/ann/tea", 204, "")
		ann.asks(here, "PUT", "/orders/teapot/o2?user=ann", 503, "error")
		ann.asks(here, "GET", "/stock/teapot", 200, `"left":1,"perhaps_outdated":true`)
		bob.asks(there, "PUT", "/orders/teapot/o3?user=bob", 200, "true")

		c.Heal()
		c.Settle()
		bob.asks(here, "GET", "/carts/ann", 200, `["tea","teapot"]`)
		bob.asks(here, "PUT", "/orders/teapot/o4?user=bob", 409, "false")
		bob.asks(here, "PUT", "/orders/teapot/o3?user=ann", 409, "false") // the number of another's order
	})
}

func TestBadRequests(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 1})
		if _, err := New(t.Context(), c.Client()); err == nil {
			t.Error("a shop without keyspaces opens")
		}
		c.Create(clienttest.Keyspace{Name: "stock", Mode: store.CP})
		c.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP, Policy: store.Set})
		s, err := New(t.Context(), c.Client())
		if err != nil {
			t.Fatal(err)
		}
		v := visitor{t, map[string]*http.Cookie{}}
		v.asks(s, "PUT", "/stock/teapot?left=many", 400, "many")
		v.asks(s, "PUT", "/orders/teapot/o1?user=ann", 409, "false") // never came in
		v.asks(s, "POST", "/carts/"+strings.Repeat("a", 5000)+"/tea", 400, "error")
		v.asks(s, "GET", "/carts/nobody", 200, "[]")
	})
}
