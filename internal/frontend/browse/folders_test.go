package browse

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// listSorted lists a level of sorted keys, and counts the scans and the rows that a group would read for them.
func listSorted(t interface{ Fatal(...any) }, keys []string, prefix, after string) (entries []Entry, scans, rows int) {
	l := newListing(prefix, after, func(e Entry, _ error) bool {
		entries = append(entries, e)
		return true
	})
	for more := true; more; scans++ {
		q := l.nextQuery()
		if first := (store.Query{Key: q.Key, Limit: max(1, q.Limit)}); contract.CheckQuery(first) != nil {
			t.Fatal(contract.CheckQuery(first))
		}
		from, _ := slices.BinarySearch(keys, max(q.Key, q.Prefix))
		more = l.consume(func(yield func(client.Item, error) bool) {
			for i, key := range keys[from:] {
				if !strings.HasPrefix(key, q.Prefix) || q.Limit > 0 && i == q.Limit {
					return
				}
				if rows++; !yield(client.Item{Key: key}, nil) {
					return
				}
			}
		}, q.Limit)
	}
	return entries, scans, rows
}

func TestLevelEqualsTheKeysCutAtTheirNextSlash(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		name := rapid.StringOfN(rapid.SampledFrom([]rune("/.0a\x00é")), 1, 4, -1)
		keys := rapid.SliceOfN(name, 0, 40).Draw(t, "keys")
		for _, stem := range rapid.SliceOfN(name, 0, 3).Draw(t, "stems of many keys") {
			ending := rapid.SampledFrom([]string{"", "/", "/x"}).Draw(t, "ending")
			for i := range 2 * shortScans {
				keys = append(keys, fmt.Sprint(stem, i, ending))
			}
			keys = append(keys, stem+strings.Repeat("x", store.MaxKey-len(stem)))
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)
		prefix := rapid.StringOfN(rapid.SampledFrom([]rune("/a")), 0, 2, -1).Draw(t, "prefix")
		var want []Entry
		for _, key := range keys {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				want = append(want, Entry{prefix + strings.SplitAfter(rest, "/")[0], strings.Contains(rest, "/")})
			}
		}
		want = slices.Compact(want)
		after, done := "", rapid.IntRange(0, len(want)).Draw(t, "entries of earlier pages")
		if done > 0 {
			after = want[done-1].Key
		}
		if got, _, _ := listSorted(t, keys, prefix, after); !slices.Equal(got, want[done:]) {
			t.Fatalf("got %v, want %v", got, want[done:])
		}
	})
}

func TestLevelReadsFewRowsWithFewScans(t *testing.T) {
	for _, c := range []struct{ folders, keys, scans, rows int }{
		{folders: 100, keys: 1000, scans: 101, rows: 100},
		{folders: 1000, keys: 300, scans: 1001, rows: 2000},
		{folders: 20_000, keys: 3, scans: shortScans + 1, rows: 60_000},
		{folders: 0, keys: 20_000, scans: 10, rows: 20_000},
	} {
		var keys []string
		for i := range max(1, c.folders) * c.keys {
			if c.folders > 0 {
				keys = append(keys, fmt.Sprintf("%06d/%06d", i/c.keys, i))
			} else {
				keys = append(keys, fmt.Sprintf("%06d", i))
			}
		}
		if _, scans, rows := listSorted(t, keys, "", ""); scans > c.scans || rows > c.rows {
			t.Errorf("%+v: %d scans read %d rows", c, scans, rows)
		}
	}
}
