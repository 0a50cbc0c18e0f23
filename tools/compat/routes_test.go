package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// moduleWith returns a module whose only command has the given declarations.
func moduleWith(t *testing.T, declarations string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "cmd", "server"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"go.mod": "module example\n", "cmd/server/main.go": "package main\n" + declarations} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRoutesAreFoundInEveryForm(t *testing.T) {
	got, err := routes(t.Context(), moduleWith(t, `
var table = map[string]map[string]handler{"/v1/keys/{key}": {http.MethodGet: get, http.MethodPut: put}}

func post(name string) { mux.HandleFunc("POST /api/"+name, nil) }

func main() {
	mux.Handle("GET /livez", nil)
	post("op")
	for _, name := range []string{"a.js", "b.css"} {
		mux.Handle("GET /"+name, nil)
	}
}`))
	want := []string{"GET /a.js", "GET /b.css", "GET /livez", "GET /v1/keys/{}", "POST /api/op", "PUT /v1/keys/{}"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestComputedRouteIsAnError(t *testing.T) {
	_, err := routes(t.Context(), moduleWith(t, `func main() { mux.Handle(pattern(), nil) }`))
	if err == nil || !strings.Contains(err.Error(), "cannot evaluate") {
		t.Errorf("got %v, want an error about the pattern", err)
	}
}
