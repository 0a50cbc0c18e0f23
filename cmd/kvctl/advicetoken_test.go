package main

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// credentialCases provoke hints of the HTTP API with a GET at a node that checks users. The same GET must succeed with
// a new token of alice, who may read the keys with the prefix k.
var credentialCases = []struct {
	authorization string // TOKEN stands for a valid token of alice
	key           string // k by default
	hint          string
	repair        string // command lines of kvctl
}{
	{hint: "a certificate, or Authorization: Bearer with a token of kvctl user token NAME"},
	{authorization: "Basic TOKEN", hint: "Authorization: Bearer, and a token of kvctl user token NAME"},
	{authorization: "Bearer alice.unknown", hint: "a new one: kvctl user token NAME"},
	{ // The key looks like a name of the Go client.
		authorization: "Bearer TOKEN", key: "client.id",
		hint: "kvctl role grant alice orders/client.id read, run by an administrator", repair: "role grant alice orders/client.id read",
	},
}

func TestHintsAboutCredentialsOfTheHTTPAPIWork(t *testing.T) {
	linktest.Large(t)
	admin := localTerminal(t)
	defer admin.destroy()
	admin.must(oneProcess + "; keyspace create orders --mode cp; put orders/k v; put orders/client.id v; user add alice; role grant alice orders/k read,write")
	newToken := func() string { return admin.as("alice").env["KV_TOKEN"] }
	for _, c := range credentialCases {
		path := "/orders/keys/" + cmp.Or(c.key, "k")
		_, body := admin.send(http.MethodGet, path, strings.Replace(c.authorization, "TOKEN", newToken(), 1))
		wantHint(t, body, c.hint)
		admin.must(c.repair)
		if status, body := admin.send(http.MethodGet, path, "Bearer "+newToken()); status != http.StatusOK {
			t.Errorf("after the hint %q: %s", c.hint, body)
		}
	}

	// The check of its owner finds that a lease was never granted.
	_, body := admin.send(http.MethodPost, "/orders/leases/9000000000000000", "Bearer "+newToken())
	wantHint(t, body, "a new lease")
}

// send sends a request without a body to the first node of the cluster staging. The path is below /v1/keyspaces.
func (term terminal) send(method, path, authorization string) (status int, body []byte) {
	registry, err := localcluster.OpenRegistry(func(name string) string { return term.env[name] })
	term.check(err)
	cluster, err := registry.Entry("staging")
	term.check(err)
	request, err := http.NewRequestWithContext(term.t.Context(), method, "http://"+cluster.Nodes[0].HTTP+"/v1/keyspaces"+path, nil)
	term.check(err)
	request.Header.Set("Authorization", authorization)
	response, err := http.DefaultClient.Do(request)
	term.check(err)
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	term.check(err)
	return response.StatusCode, body
}
