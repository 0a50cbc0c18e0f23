package check

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

// Histories with subtle violations. In each, a write was lost or returned after it was replaced.
func TestHistoriesThatOnceFooledACheckerFail(t *testing.T) {
	for _, c := range []struct{ name, mode, text, checker string }{
		{"a chain of overlapping puts does not excuse the loss of its end", "lww", `
			a 1-4 put x 1
			b 3-6 put x 2
			c 5-8 put x 3
			d 7-10 put x 4
			n1 dump x 1
			n1 end
			n2 dump x 1
			n2 end`, "durability"},
		{"an unknown put does not excuse the loss of all later ones", "lww", `
			a 1-4 put x 1
			b 3-? put x 2
			c 20-22 put x 3
			n1 dump x 1
			n1 end
			n2 dump x 1
			n2 end`, "durability"},
		{"a delete that was over does not hide a later put", "lww", `
			b 1-2 delete x d1
			a 3-4 put x 1
			a 5-6 get x nil`, "read-your-writes"},
		{"a delete without a context removes no sibling", "siblings", `
			b 1-2 delete x d1
			a 3-4 put x 1 covers=
			a 5-6 get x nil`, "causal"},
		{"a delete without a context does not excuse a lost sibling", "siblings", `
			a 3-4 put x 1 covers=
			a 7-8 put y 1 covers=
			b 5-6 delete x d1
			n1 dump y 1
			n1 end
			n2 dump y 1
			n2 end`, "durability"},
		{"what a session saw gone does not come back", "lww", `
			a 1-2 put x 1
			b 3-4 get x 1
			c 5-6 delete x d1
			b 7-8 get x nil
			b 9-10 get x 1`, "causal"},
		{"an old unknown write that was overwritten is not the last word", "cp", `
			a 1-? put x 1
			b 3-4 get x 1 rev=1
			b 5-6 put x 2 rev=2 replaced=1
			n1 dump x 1
			n1 end
			n2 dump x 1
			n2 end`, "durability"},
		{"on cp a session goes back to an older revision", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-4 put x 2 rev=2 replaced=1
			c 5-6 get x 2 rev=2 level=monotonic
			c 7-8 get x 1 rev=1 level=monotonic`, "monotonic-reads"},
		{"on cp a session goes back behind a write without outcome", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-? put x 2
			c 5-6 get x 2 rev=2 level=monotonic
			c 7-8 get x 1 rev=1 level=monotonic`, "monotonic-reads"},
		{"on cp a session reads what its own write replaced", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-4 put x 2 rev=2 replaced=1
			b 5-6 get x 1 rev=1 level=read-your-writes`, "read-your-writes"},
		{"on cp a read is older than its causal past", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-4 put x 2 rev=2 replaced=1
			b 5-6 put y 3 rev=3 replaced=0
			c 7-8 get y 3 rev=3 level=causal
			c 9-10 get x 1 rev=1 level=causal`, "causal"},
		{"a value that nobody wrote is read at the weakest level", "lww", `
			a 1-2 put x 1
			b 3-4 get x 9 level=eventual`, "outcomes"},
		{"a value is read before it is written", "cp", `
			a 1-2 get x 1 level=eventual
			b 3-4 put x 1`, "outcomes"},
		{"all replicas hold a key that nobody wrote", "lww", `
			a 1-2 put x 1
			n1 dump x 1
			n1 dump y 9
			n1 end
			n2 dump x 1
			n2 dump y 9
			n2 end`, "outcomes"},
		{"a strong read of a keyspace that cannot promise it", "lww", `
			a 1-2 put x 1
			b 3-4 get x nil level=strong level_served=strong`, "outcomes"},
		{"what was deleted is back on all replicas", "lww", `
			a 1-2 put x 1
			a 3-4 delete x d1 covers=1
			n1 dump x 1
			n1 end
			n2 dump x 1
			n2 end`, "resurrection"},
		{"what was replaced is back beside its successor", "siblings", `
			a 1-2 put x 1 covers=
			a 3-4 put x 2 covers=1
			n1 dump x 1,2
			n1 end
			n2 dump x 1,2
			n2 end`, "resurrection"},
		{"a scan shows a wrong value where the history says who wrote under a lock's name", "cp", `
			a 1-2 lock x fence=1
			a 3-4 put lock/{x}/01 1 rev=2 replaced=0
			b 5-6 scan - answer{"revision":2,"items":[{"key":"lock/{x}/01","value":"9","revision":2}]}`, "linearizable"},
		{"a read finds another sum than the incr under an election's name left", "cp", `
			a 1-2 txn - call{"then":[{"op":"incr","key":"election/{x}/01","delta":1}]} answer{"held":true,"revision":1,"steps":[{"found":false,"value":"1"}]}
			b 5-6 get election/{x}/01 9 rev=1`, "linearizable"},
		{"replicas hold a wrong value where the history says who wrote under a lock's name", "cp", `
			a 1-2 put lock/{x}/01 1 rev=2 replaced=0
			n1 dump lock/{x}/01 9 rev=2
			n1 end`, "outcomes"},
		{"a lock's name on ap, where there are no locks", "lww", `
			a 1-2 put x 1
			a 3-4 get lock/{x}/01 2`, "outcomes"},
		{"a key that only begins like a lock's", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			a 3-4 get lock/x 2 rev=2`, "linearizable"},
		{"a strong read that says it was served less", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-4 get x nil rev=0 level_served=eventual level=strong`, "outcomes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if r := runClaim(t, checktest.Script(t, c.mode, c.text), c.checker); r.Verdict != Fail {
				t.Errorf("%s: %s %s", c.checker, r.Verdict, r.Sentence)
			}
		})
	}
}

// Correct histories that look like violations, or that a checker cannot judge. They are judged as
// kvctl check replay does, by the guarantees that they promise.
func TestHistoriesThatAreNotAccused(t *testing.T) {
	for _, c := range []struct {
		name, mode, text string
		want             Verdict
	}{
		{"a txn deletes what the session wrote", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			b 3-4 txn - call{"then":[{"op":"delete","key":"x"}]} answer{"held":true,"revision":2,"steps":[{"found":true,"replaced":1}]}
			a 5-6 get x nil rev=2`, Pass},
		{"a txn writes what the session reads", "cp", `
			a 1-2 txn - call{"then":[{"op":"put","key":"x","value":"7"}]} answer{"held":true,"revision":1,"steps":[{"found":false}]}
			a 3-4 get x 7 rev=1`, Pass},
		{"a request is sent twice", "cp", `
			a 1-? put x 1 request_id=q
			a 3-4 put x 1 request_id=q rev=1 replaced=0
			a 5-6 get x 1 rev=1`, Pass},
		{"an incr without outcome is read", "cp", `
			a 1-? incr x 1
			a 3-4 get x 1 rev=1`, Pass},
		{"a counter beside a register", "lww", `
			a 1-2 put x 1
			a 3-4 get x 1
			a 5-6 incr n 1 keyspace=other conflict=counter
			a 7-8 get n 1 keyspace=other conflict=counter`, Pass},
		{"replicas hold what a lock keeps there", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			n1 dump x 1 rev=1
			n1 dump lock/{x}/01 2 rev=2
			n1 end
			n2 dump x 1 rev=1
			n2 dump lock/{x}/01 2 rev=2
			n2 end`, Pass},
		{"a scan shows what an election keeps there", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			a 3-4 scan - call{"prefix":""} answer{"revision":2,"items":[{"key":"election/{x}/01","value":"2","revision":2},{"key":"x","value":"1","revision":1}]}`, Pass},
		{"a session reads what a lock keeps there, and deletes it", "cp", `
			a 1-2 put x 1 rev=1 replaced=0
			a 3-4 get lock/{x}/01 2 rev=2
			a 5-6 get lock/{x}/01 2 rev=2 level=causal
			a 7-8 delete lock/{x}/01 d1 rev=3 replaced=2
			a 9-10 get lock/{x}/01 nil rev=3
			a 11-12 get election/a{x}b/01 5 rev=4
			n1 dump x 1 rev=1
			n1 dump election/a{x}b/01 5 rev=4
			n1 end
			n2 dump x 1 rev=1
			n2 dump election/a{x}b/01 5 rev=4
			n2 end`, Pass},
		{"a watch is told of an election, where a txn deletes a candidate", "cp", `
			w 1-20 watch - call{"from":1}
			a 2-3 txn - call{"then":[{"op":"delete","key":"election/{x}/01"}]} answer{"held":true,"revision":2,"steps":[{"found":true,"replaced":1}]}
			w told 4 of 1 {"revision":1,"events":[{"key":"election/{x}/01","value":"2"}]}
			w told 5 of 1 {"revision":2,"events":[{"key":"election/{x}/01","deleted":true,"replaced":1}]}`, Pass},
		{"a txn without outcome adds where others had", "cp", `
			a 1-? txn - call{"then":[{"op":"incr","key":"p","delta":1},{"op":"incr","key":"q","delta":1},{"op":"incr","key":"r","delta":1},{"op":"incr","key":"s","delta":1}]}
			b 3-4 scan - answer{"revision":1,"items":[{"key":"p","value":"1","revision":1},{"key":"q","value":"1","revision":1},{"key":"r","value":"1","revision":1},{"key":"s","value":"1","revision":1}]}
			c 5-? txn - call{"then":[{"op":"incr","key":"p","delta":1},{"op":"incr","key":"q","delta":1},{"op":"incr","key":"r","delta":1},{"op":"incr","key":"s","delta":1},{"op":"put","key":"x","value":"v"}]}
			b 7-8 get x v rev=2`, Pass},
		{"the replicas of a counter", "counter", `
			a 1-2 incr n 1 w=all
			n1 sum n 1
			n1 end
			n2 sum n 1
			n2 end`, Pass},
		{"a session on a keyspace without a causal order", "cp", `
			a 1-2 incr n 1 sum=1 rev=1 replaced=0
			a 3-4 put x 1 rev=2 replaced=0
			a 5-6 get x 1 rev=2 level=causal`, Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			rep := Run(checktest.Script(t, c.mode, c.text), zero())
			if rep.Verdict != c.want {
				t.Errorf("%s: %+v", rep.Verdict, rep.Checkers)
			}
			for _, res := range rep.Checkers {
				if res.Name == "durability" && res.Compared.Ops == 0 {
					t.Error("durability was asked of nothing")
				}
			}
		})
	}
}
