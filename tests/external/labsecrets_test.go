package external

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// echo starts a server that returns the Host and Authorization headers of the request, and sends
// one response header twice.
func echo(t *testing.T) (address string) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Add("X-Part", "one")
		w.Header().Add("X-Part", "two")
		_, _ = w.Write([]byte(r.Host + " " + r.Header.Get("Authorization"))) // what is missing is missed below
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// A provider gets the secret of the group that it names, even if another group has a secret with
// the same name.
func TestAProviderGetsTheSecretsThatItNames(t *testing.T) {
	url := echo(t)
	for _, c := range []struct{ activity, provider, want string }{
		{"", "secrets: [shop], ", "of the shop"},
		{"", "secrets: shop, ", "of the shop"},
		{"", "secrets: [bank], ", "of the bank"},
		{"secrets: [bank], ", "", "of the bank"},
		{"secrets: [bank], ", "secrets: [shop], ", "of the shop"},
		{"", "secrets: [none, bank, shop], ", "of the bank"},
		{"", "", "of the shop"}, // the first in the file
		{"", "secrets: [], ", "refused"},
		{"", "secrets: [other], ", "refused"},
	} {
		j := played(t, t.Context(), head+`
secrets: {shop: {token: of the shop}, bank: {token: of the bank}, other: {key: of another}}
method:
  - {type: probe, name: a, `+c.activity+`provider: {`+c.provider+`type: http, url: "`+url+`", headers: {Authorization: "${token}"}}, tolerance: {type: regex, target: body, pattern: "`+c.want+`$"}}
`, nil)
		if c.want == "refused" {
			if j.Held() || j.Run[0].Output != nil || !strings.Contains(j.Run[0].Exception, "${token} is a secret of a group") {
				t.Errorf("%+v: %+v", c, j.Run[0])
			}
		} else if !j.Held() {
			t.Errorf("%+v: %+v", c, j.Run[0])
		}
	}
}

func TestHostIsSentAndRepeatedHeadersAreKept(t *testing.T) {
	j := played(t, t.Context(), head+`
configuration: {name: shop.example}
method:
  - {type: probe, name: a, provider: {type: http, url: "`+echo(t)+`", headers: {host: "${name}"}}, tolerance: {type: regex, target: body, pattern: "^shop.example "}}
`, nil)
	headers, _ := j.Run[0].Output.(map[string]any)["headers"].(map[string]any)
	if !j.Held() || headers["X-Part"] != "one, two" {
		t.Errorf("%+v", j.Run[0])
	}
}

// $$ stands for a dollar sign, as in Python's string.Template. Without any values, the Chaos
// Toolkit does not change arguments.
func TestTwoDollarsAreOne(t *testing.T) {
	for _, c := range []struct{ configuration, text, want string }{
		{"{x: 1}", "$$x costs $$5, $$${x} and $5", "$x costs $5, $1 and $5"},
		{"{x: 1}", "$$", "$"},
		{"{}", "$$5", "$$5"},
	} {
		j := played(t, t.Context(), head+"configuration: "+c.configuration+"\nmethod: [{type: probe, name: a, provider: {type: process, path: echo, arguments: ['"+c.text+"']}}]\n", nil)
		if got := j.Run[0].Output.(map[string]any)["stdout"]; got != c.want+"\n" {
			t.Errorf("%s with %s: got %q, want %q", c.text, c.configuration, got, c.want)
		}
	}
}

// A variable that is set to the empty string overrides the default.
func TestAVariableMayBeEmpty(t *testing.T) {
	e, err := lab.Parse("f.yaml", []byte(head+`
configuration: {a: {type: env, key: EMPTY}, b: {type: env, key: EMPTY, default: d}, c: {type: env, key: UNSET, default: d}, e: {type: env, key: EMPTY, env_var_type: json}}
secrets: {s: {f: {type: env, key: EMPTY}}}
method: [{type: probe, name: a, provider: {type: process, path: echo, arguments: ["<${a}${b}${c}${e}${f}>"]}}]
`))
	if err != nil {
		t.Fatal(err)
	}
	j, err := e.Run(t.Context(), lab.Options{LookupEnv: func(name string) (string, bool) { return "", name == "EMPTY" }})
	if err != nil {
		t.Fatal(err)
	}
	if got := j.Run[0].Output.(map[string]any)["stdout"]; got != "<d>\n" {
		t.Errorf("got %q", got)
	}
}

func TestAProgramMayBeInTheHomeDirectory(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	if err := os.WriteFile(filepath.Join(home, "check"), []byte("#!/bin/sh\necho found\n"), 0o700); err != nil { // #nosec G306 -- it is run
		t.Fatal(err)
	}
	j := played(t, t.Context(), head+"method: [{type: probe, name: a, provider: {type: process, path: ~/check}, tolerance: {stdout: \"found\\n\"}}]\n", nil)
	if !j.Held() {
		t.Errorf("%+v", j.Run[0])
	}
}
