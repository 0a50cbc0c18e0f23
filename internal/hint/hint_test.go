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

	"github.com/dialkv/dialkv/store"
)

func TestEveryHintUsesTheTermsOfItsAudience(t *testing.T) {
	const goTerms = `\b([cC]lient|store|Keyspace)\.[A-Z]`
	foreign := map[Audience]*regexp.Regexp{
		Kvctl: regexp.MustCompile(`%|Kv-|` + goTerms),
		Go:    regexp.MustCompile(`%|Kv-|--`),
		HTTP:  regexp.MustCompile(`%|--|` + goTerms),
		Redis: regexp.MustCompile(`%|Kv-|--(level|timeout|at|session|context)|` + goTerms),
	}
	for _, h := range All() {
		for a := range audiences {
			if text := Word(h.On(new(store.Error), "orders", "4"), a); foreign[a].MatchString(text) {
				t.Errorf("audience %d cannot use %q", a, text)
			}
		}
	}
}

func TestArgumentsStayText(t *testing.T) {
	got := Word(SnapshotKeyspace.On(new(store.Error), "%v%d", "4"), Kvctl)
	if want := "kvctl keyspace create %v%d --mode cp --groups 4, then restore again"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPlainTextReplacesAHint(t *testing.T) {
	e := NoLeaderQuorum.On(new(store.Error))
	e.Try = "again"
	ForWrite(e)
	for a := range audiences {
		if got := Word(e, a); got != "again" {
			t.Errorf("audience %d: %q", a, got)
		}
	}
}

func TestHintsOfPackageStoreAreKnown(t *testing.T) {
	_, mode := store.ParseMode("x")
	_, policy := store.ParsePolicy("x")
	_, durability := store.ParseDurability("x")
	for _, err := range []error{mode, policy, durability} {
		if h, _ := Of(store.AsError(err)); h == nil {
			t.Errorf("%q is not a Hint", store.AsError(err).Try)
		}
	}
}

// A hint that names a flag of a request or a setting of the client must be a Hint.
func TestNoPlainHintNamesAnOption(t *testing.T) {
	flag := regexp.MustCompile(`--(level|timeout|at|context|blind|session|conflict|durability|mode|groups|replicas|w|ttl|lease)\b|client\.Config\.`)
	for _, dir := range []string{"store", "store/ap", "store/ap/internal/replication", "store/ap/internal/state", "store/ap/internal/tracker", "store/ap/internal/watch", "store/cp", "store/cp/internal/kvstate", "store/cp/internal/raftgroup", "store/cp/internal/raftlog", "client", "client/internal/call", "client/internal/route", "client/internal/transport", "client/internal/sequence", "internal/server/node/internal/catalog", "internal/server/rpc", "internal/protocol/token", "internal/frontend/gateway"} {
		files, err := filepath.Glob(filepath.Join("../..", dir, "*.go"))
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
