package httpapi

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// A hint is about requests, also if the error comes from a node or the client, whose hints are for others.
func TestEveryProblemSaysWhatToDo(t *testing.T) {
	for _, code := range store.Codes {
		for _, try := range []string{"", "client.At", "--level eventual, or --insecure"} {
			got := problemOf(400, nil, &store.Error{Code: code, Try: try}).Try
			if got == "" || strings.Contains(got, "client.") || strings.Contains(got, "--") {
				t.Errorf("%s with the hint %q: try %q", code, try, got)
			}
		}
	}
	if got := hintOf(&store.Error{Code: store.TooStale, Try: "a larger bound, or --level causal"}); got != "a larger bound, or Kv-Level: causal" {
		t.Errorf("a flag of kvctl becomes %q", got)
	}
}

func TestHintOfTheGoClientBecomesAHeader(t *testing.T) {
	got := problemOf(503, nil, &store.Error{Code: store.TooStale, Try: "a larger bound, or client.At(client.Causal)"}).Try
	if got != "a larger bound, or Kv-Level: causal" {
		t.Errorf("try %q", got)
	}
}
