package keyindex

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestIndexFindsWhatASearchOfAllRangesFinds(t *testing.T) {
	text := rapid.StringMatching("[ab]{0,3}")
	rapid.Check(t, func(t *rapid.T) {
		var x Index[int]
		all := make(map[int]Range)
		uses := func(r Range) bool { return slices.Contains(slices.Collect(maps.Values(all)), r) }
		for range 40 {
			id := rapid.IntRange(0, 9).Draw(t, "id")
			if r, ok := all[id]; ok {
				delete(all, id)
				if removed := x.Remove(r, id); removed == uses(r) {
					t.Fatalf("Remove of %v returns %v", r, removed)
				}
			} else {
				r = Range{Text: text.Draw(t, "text"), Prefix: rapid.Bool().Draw(t, "prefix")}
				if added := x.Add(r, id); added == uses(r) {
					t.Fatalf("Add of %v returns %v", r, added)
				}
				all[id] = r
			}
			key := text.Draw(t, "key")
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(id int) bool { return !all[id].Matches(key) })
			if got := slices.Sorted(x.Match(key)); !slices.Equal(got, want) || x.Matches(key) != (len(want) > 0) {
				t.Fatalf("%q matches %v, want %v", key, got, want)
			}
		}
	})
}

func TestRangeOverlapsAPrefix(t *testing.T) {
	for r, want := range map[Range]bool{
		{"ab", false}: true, {"abc", false}: true, {"a", false}: false, {"b", false}: false,
		{"ab", true}: true, {"abc", true}: true, {"a", true}: true, {"", true}: true, {"ac", true}: false,
	} {
		if got := r.Overlaps("ab"); got != want {
			t.Errorf("%+v overlaps ab: %v", r, got)
		}
	}
}
