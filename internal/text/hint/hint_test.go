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

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

func TestEveryHintReachesEveryAudience(t *testing.T) {
	const goTerms = `\b([cC]lient|store|Keyspace)\.[A-Z]`
	foreign := map[Audience]*regexp.Regexp{
		Wire:  regexp.MustCompile(`%`),
		Kvctl: regexp.MustCompile(`%|Kv-|` + goTerms),
		Go:    regexp.MustCompile(`%|Kv-|--`),
		HTTP:  regexp.MustCompile(`%|--|` + goTerms),
		Redis: regexp.MustCompile(`%|Kv-|--(level|timeout|at|session|context)|` + goTerms),
	}
	for _, h := range All() {
		for a := range audiences {
			want := h.For(a, "orders", 4)
			if foreign[a].MatchString(want) {
				t.Errorf("audience %d cannot use %q", a, want)
			}
			for _, try := range []string{h.Try("orders", 4), h.For(Go, "orders", 4)} {
				if got := Translate(try, a); got != want {
					t.Errorf("audience %d: %q becomes %q, want %q", a, try, got, want)
				}
			}
		}
	}
}

func TestReleasedHintsKeepTheirText(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(released)) {
		try := strings.TrimSpace(line)
		if h, args := find(try); h == nil || h.Try(args...) != try {
			t.Errorf("no hint is sent as %q", try)
		}
	}
}

func TestHintsOfPackageStoreAreKnown(t *testing.T) {
	_, mode := store.ParseMode("x")
	_, policy := store.ParsePolicy("x")
	_, durability := store.ParseDurability("x")
	for _, err := range []error{mode, policy, durability, contract.CheckKey("")} {
		if h, _ := find(store.AsError(err).Try); h == nil {
			t.Errorf("%q is not a Hint", store.AsError(err).Try)
		}
	}
}

func TestUnknownHintIsKeptWhereItApplies(t *testing.T) {
	for try, dropped := range map[string][audiences]bool{
		"another node":                {},
		"kvnode --http-hosts NAME":    {},
		"--level new":                 {HTTP: true},
		"client.InGroup with a range": {HTTP: true, Redis: true},
	} {
		for a := range audiences {
			if got := Translate(try, a); dropped[a] && got != "" || !dropped[a] && got != try {
				t.Errorf("audience %d: %q becomes %q", a, try, got)
			}
		}
	}
}

func TestNameOfADeletedKeyspaceHasNoID(t *testing.T) {
	got := Translate("kvctl keyspace list, or kvctl keyspace create conf with id 17 --mode cp", Go)
	if want := "Client.Keyspaces, or Client.CreateKeyspace with the Name conf and the Mode store.CP"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A hint that names a flag of a request or a setting of the client must be a Hint.
func TestNoPlainHintNamesAnOption(t *testing.T) {
	flag := regexp.MustCompile(`--(level|timeout|at|context|blind|session|conflict|durability|mode|groups|replicas|w|ttl|lease)\b|client\.Config\.`)
	for _, dir := range []string{"store", "store/ap", "store/ap/internal/replication", "store/ap/internal/state", "store/ap/internal/tracker", "store/ap/internal/watch", "store/cp", "store/cp/internal/kvstate", "store/cp/internal/raftgroup", "store/cp/internal/raftlog", "client", "client/internal/call", "client/internal/route", "client/internal/transport", "client/internal/sequence", "internal/server/node/internal/catalog", "internal/server/rpc", "internal/protocol/token", "internal/frontend/gateway"} {
		files, err := filepath.Glob(filepath.Join("../../..", dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", dir, len(files), err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, text := range literals(t, file) {
				if flag.MatchString(text) {
					t.Errorf("%s: %q", file, text)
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
