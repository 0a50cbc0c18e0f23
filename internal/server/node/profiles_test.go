package node_test

import (
	"net/http"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestProfilesAreOnlyForAdministrators(t *testing.T) {
	r := startSecured(t, "n1")
	root := r.admin("root")
	tokenOf := func(user string) string {
		must(t, second(root.SetUser(t.Context(), &kvpb.SetUserRequest{Name: user})))
		token, err := root.AddToken(t.Context(), &kvpb.AddTokenRequest{User: user})
		must(t, err)
		return "Bearer " + token.GetSecret()
	}
	admin := tokenOf("root")
	for header, want := range map[string]int{admin: 200, tokenOf("alice"): 403, admin + "x": 401, "": 401} {
		request, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+r.nodes["n1"].AdminAddr()+"/debug/pprof/heap", nil)
		must(t, err)
		request.Header.Set("Authorization", header)
		resp, err := http.DefaultClient.Do(request)
		must(t, err)
		must(t, resp.Body.Close())
		if resp.StatusCode != want {
			t.Errorf("%.20q: got %d, want %d", header, resp.StatusCode, want)
		}
	}
}
