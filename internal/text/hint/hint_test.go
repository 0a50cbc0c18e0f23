package hint

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestPhrasesComeBackUnchanged(t *testing.T) {
	for _, p := range phrases {
		if got := ForGo(p.kvctl); got != p.golang || strings.Contains(got, "--") || strings.Contains(got, "kvctl") {
			t.Errorf("%q is %q in Go", p.kvctl, got)
		}
		if got := ForKvctl(p.golang); got != p.kvctl {
			t.Errorf("%q is %q in kvctl", p.golang, got)
		}
	}
}

func TestNameOfADeletedKeyspaceHasNoID(t *testing.T) {
	got := ForGo("kvctl keyspace list, or kvctl keyspace create conf with id 17 --mode cp")
	if want := "Client.Keyspaces, or Client.CreateKeyspace with the Name conf and the Mode store.CP"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := ForKvctl(got), "kvctl keyspace list, or kvctl keyspace create conf --mode cp"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A new hint that names a flag of a request needs a phrase.
func TestNoFlagOfARequestReachesGo(t *testing.T) {
	flag := regexp.MustCompile(`--(level|timeout|at|context|blind|session|conflict|durability|mode|groups|replicas|w|ttl|lease)\b`)
	for _, dir := range []string{"store", "store/ap", "store/ap/internal/replication", "store/ap/internal/state", "store/ap/internal/tracker", "store/ap/internal/watch", "store/cp", "store/cp/internal/kvstate", "store/cp/internal/raftgroup", "store/cp/internal/raftlog", "client", "client/internal/route", "client/internal/transport", "client/internal/sequence", "internal/server/node/internal/catalog", "internal/server/rpc", "internal/protocol/token", "internal/frontend/gateway"} {
		files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", dir, len(files), err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, text := range literals(t, file) {
				if got := ForGo(text); flag.MatchString(got) {
					t.Errorf("%s: %q", file, got)
				}
			}
		}
	}
}

// literals returns the string literals of a Go file.
func literals(t *testing.T, file string) (out []string) {
	src, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(file, -1, len(src)), src, nil, 0)
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if text, err := strconv.Unquote(literal); kind == token.STRING && err == nil {
			out = append(out, text)
		}
	}
	return out
}

func TestDetachUndoesAttach(t *testing.T) {
	attached := Attach("is not open", "again")
	if text, try := Detach(attached); attached != "is not open; try: again" || text != "is not open" || try != "again" {
		t.Errorf("%q became %q and %q", attached, text, try)
	}
}
