package main

import (
	"strings"
	"testing"
)

func TestLsListsOneLevel(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, key := range []string{"eu/de/1", "eu/de/2", "eu/fr/1", "eu/note", "eu", "us/\x1b/1"} {
		kvctl(t, c, 0, "put", "orders/"+key, "v")
	}
	for line, want := range map[string]string{
		"ls orders --folders":               "eu\neu/\nus/\n(2 folders, 1 key)\n",
		"ls orders/eu/ --folders":           "eu/de/\neu/fr/\neu/note\n(2 folders, 1 key)\n",
		"ls orders --prefix us/ --folders":  `"us/\x1b/"` + "\n(1 folder, 0 keys)\n",
		"ls orders/eu/ --folders --limit 1": "eu/de/\n(1 folder, 0 keys)\nthere is more, beginning with eu/fr/\n",
		"ls orders/eu/f --folders -o json":  `{"key":"eu/fr/","folder":true}` + "\n" + `{"outcome":"ok","keys":0,"folders":1}` + "\n",
	} {
		if got := kvctl(t, c, 0, strings.Fields(line)...); got != want {
			t.Errorf("%s prints\n%swant\n%s", line, got, want)
		}
	}
	kvctl(t, c, 2, "ls", "orders", "--folders", "--reverse")
	kvctl(t, c, 3, "ls", "nosuch", "--folders")
}

func TestHistorySaysWhatItOmits(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/1", "open")
	kvctl(t, c, 0, "put", "orders/1", "paid")
	kvctl(t, c, 0, "delete", "orders/1")
	for line, want := range map[string][]string{
		"history orders/1":                   {"\t1\tgone\n", "\t1\t= paid\n", "\t1\t= open\n", "(3 changes. The history is complete"},
		"history orders/1 --limit 1":         {"\t1\tgone\n(1 change. ", "omits 2 older changes"},
		"history orders/1 --limit 2 -o json": {`"gone":true`, `"value":"paid"`, `"count":2,"complete":false,"omitted":1}`},
	} {
		got := kvctl(t, c, 0, strings.Fields(line)...)
		rest := got
		for _, part := range want {
			var found bool
			if _, rest, found = strings.Cut(rest, part); !found {
				t.Errorf("%s prints\n%swithout %q in its place", line, got, part)
			}
		}
	}
	kvctl(t, c, 2, "history", "orders")
	kvctl(t, c, 3, "history", "nosuch/1")
}
