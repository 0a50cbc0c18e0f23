package external

import "testing"

// root is the directory of the root module. Tests run the Go tool there, where it finds the packages that
// other builds have compiled.
const root = "../.."

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func second[T any](_ T, err error) error { return err }
