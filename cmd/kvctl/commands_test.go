package main

import (
	"strings"
	"testing"
)

func TestEveryCommandIsInOneGroupOfTheHelp(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, shell := range []bool{false, true} {
		a, stdout, stderr := quiet(nil)
		if shell {
			a.target.Demo = c
		}
		if status := a.execute(t.Context(), []string{"--help"}); status != 0 {
			t.Fatalf("status %d\n%s", status, stderr)
		}
		help := stdout.String()
		for _, title := range []string{"Start here:", "Data:", "Faults:", "Checks:", "Operations:"} {
			if !strings.Contains(help, "\n"+title+"\n  ") {
				t.Errorf("there is no group %s", title)
			}
		}
		for _, hidden := range []string{"Additional Commands:", "\n  member ", "\n  rm "} {
			if strings.Contains(help, hidden) {
				t.Errorf("the help has %q", hidden)
			}
		}
		for _, cmd := range a.root().Commands() {
			if cmd.IsAvailableCommand() && cmd.GroupID == "" {
				t.Errorf("%s is in no group", cmd.Name())
			}
		}
	}
}

// Each name from another tool prints what the command of kvctl prints.
func TestSynonymsPrintTheSame(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/eu/1", "paid")
	kvctl(t, c, 0, "put", "orders/us/1", "open")
	for synonym, command := range map[string]string{
		"ls":                                    "keyspace list",
		"ls -o json":                            "keyspace list -o json",
		"ls orders/":                            "scan orders --keys-only",
		"ls orders/eu/":                         "scan orders --prefix eu/ --keys-only",
		"ls orders --count":                     "scan orders --count",
		"keys orders/eu/*":                      "scan orders --prefix eu/ --keys-only",
		"get --prefix orders/eu/":               "scan orders --prefix eu/",
		"get orders/ --prefix --level eventual": "scan orders --level eventual",
		"member list":                           "node list",
		"info":                                  "status",
		"endpoint status":                       "status",
		"endpoint health":                       "doctor",
	} {
		got, want := kvctl(t, c, 0, strings.Fields(synonym)...), kvctl(t, c, 0, strings.Fields(command)...)
		if got != want {
			t.Errorf("%s prints\n%s\n%s prints\n%s", synonym, got, command, want)
		}
	}
	kvctl(t, c, 3, "ls", "nosuch/")
	kvctl(t, c, 0, "rm", "orders/eu/1")
	kvctl(t, c, 0, "del", "orders/us/1")
	if keys := kvctl(t, c, 0, "ls", "orders", "--count"); !strings.HasPrefix(keys, "0\n") {
		t.Errorf("after the deletes there are %s", keys)
	}
}
