package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// Every command that the web page offers to copy works in the demo's shell and does what the page
// says. On that page the value of a key is its own name.
func TestTheShellTakesWhatThePageShows(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := inMemory(t, 5)
	kvctl(t, c, 0, "keyspace", "create", "carts", "--mode", "ap", "--replicas", "5", "--conflict", "siblings")
	shown, err := os.ReadFile(filepath.Join("..", "..", "internal", "frontend", "webui", "testdata", "commands.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(shown)) {
		line = strings.TrimSuffix(line, "\n")
		words, err := cli.SplitWords(line)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		words = words[1:]
		do, key, _ := strings.Cut(strings.Join(words[:2], " "), "/")
		switch do {
		case "lab run": // for another terminal
			if err := parses(line); err != nil {
				t.Errorf("%s: %v", line, err)
			}
			continue
		case "put carts", "conflicts resolve":
			words = slices.Insert(words, 2, "--w", "all") // the next may enter elsewhere
		}
		said := kvctl(t, c, 0, words...)
		if words[0] == "get" && !strings.HasPrefix(said, key+"\n") {
			t.Errorf("%s: %s", line, said)
		}
		if words[0] == "net" {
			kvctl(t, c, 0, "net", "heal")
		}
	}
}
