package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestScanGoesOnAtAnyConnection(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	r := c.connect(t, 0)
	var want []string
	for i := range 35 {
		key := fmt.Sprintf("user:%02d", i)
		want = append(want, key)
		r.check([][2]string{{"SET " + key + " v", "+OK"}, {fmt.Sprint("SET other:", i, " v"), "+OK"}}...)
	}
	var got []string
	for cursor, calls := "0", 0; calls == 0 || cursor != "0"; calls++ {
		answer := strings.Fields(strings.Trim(c.connect(t, 0).Do("SCAN "+cursor+" MATCH user:?[0-9] COUNT 7"), "[]"))
		cursor = answer[0]
		for _, key := range answer[1:] {
			got = append(got, strings.Trim(key, "[]"))
		}
		if calls > 10 {
			t.Fatalf("no end: %q", answer)
		}
	}
	got = slices.DeleteFunc(got, func(key string) bool { return key == "" })
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	r.check([][2]string{
		{"SCAN 12345", "-ERR Compacted…"}, {"SCAN x", "-ERR invalid cursor"}, {"SCAN 0 COUNT 0", "-ERR syntax error"}, {"SCAN 0 COUNT x", "-ERR value is not…"}, {"SCAN 0 MATCH", "-ERR syntax error"},
		{"SCAN 0 TYPE hash COUNT 1000", "[0 []]"},
	}...)
}

func TestLongestKeyIsScannedPast(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	long := strings.Repeat("k", store.MaxKey)
	r := c.connect(t, 0, "SET "+long+" v", "SET z v")
	cursor, _, _ := strings.Cut(strings.TrimPrefix(r.Do("SCAN 0 COUNT 1"), "["), " ")
	r.check([2]string{"SCAN " + cursor, "[0 [z]]"})
}

// A replica keeps a limited number of views for scans, and drops the oldest.
func TestScanLeavesTheViewsOfOthers(t *testing.T) {
	linktest.Large(t)
	const keys = 150
	c := start(t, 1)
	for _, name := range []string{"orders", "carts"} {
		set := "MSET"
		for i := range keys {
			set += fmt.Sprintf(" {t}%03d v", i)
		}
		r, keyspace := c.connect(t, 0, "SELECT "+name, set), c.goClient(t).Keyspace(name)
		q := store.Query{Prefix: "{t}", Limit: 1}
		first, err := keyspace.Read(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}

		found := 0
		for cursor := ""; cursor != "0"; {
			page := r.Ask("SCAN 0" + cursor + " COUNT 1")
			cursor, found = page.Items[0].Text, found+len(page.Items[1].Items)
		}

		q.Page = first.Next
		if _, err := keyspace.Read(t.Context(), q); err != nil || found != keys {
			t.Errorf("%s: SCAN has found %d of %d keys, and the other scan continues with %v", name, found, keys, err)
		}
	}
}

func TestKeysAndFlushDBCoverAllGroups(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	for _, name := range []string{"orders", "carts"} {
		r := c.connect(t, 0, "SELECT "+name, `SET "\x00" v`, "SET a1 v EX 100", "SET a2 v", "SET b1 v", "SET {t}1 v", "SET é v", "SET \ud7ff v", "SET \U0010ffff v")
		r.check([][2]string{
			{"KEYS *1", "[a1 b1 {t}1]"}, {"KEYS a?", "[a1 a2]"}, {"KEYS {t}*", "[{t}1]"}, {"INFO keyspace", "# Keyspace\r\ndb0:keys=8,expires=1,avg_ttl=0\r\n"},
			{"FLUSHDB NOW", "-ERR syntax error"}, {"FLUSHDB", "+OK"}, {"KEYS *", "[]"}, {"INFO keyspace", "# Keyspace\r\n"}, {"FLUSHDB ASYNC", "+OK"},
		}...)
	}
}
