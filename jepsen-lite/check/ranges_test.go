package check

import "testing"

func TestRangesOnCP(t *testing.T) {
	const (
		puts    = "a 1-2 put d/1 x rev=1\na 3-4 put d/2 y rev=2\na 5-6 put e z rev=3\n"
		x, y    = `{"key":"d/1","value":"x","revision":1}`, `{"key":"d/2","value":"y","revision":2}`
		reverse = puts + `b 7-8 scan - prefix=d/ rev=3 call{"reverse":true} `
		deleted = puts + "a 7-8 delete-prefix - prefix=d/ rev=4 count=2\n"
		unknown = puts + "a 7-? delete-prefix - prefix=d/\n"
		watched = deleted + `w 9-20 watch - call{"from":4}
			a 21-22 put d/3 later rev=5
			w told 10 of 5 {"revision":4,"events":[{"key":"d/1","deleted":true,"replaced":1}`
	)
	runSetbackCases(t, []setbackCase{
		{"reverse scan", "cp", "scan", reverse + scanned(y+","+x), Pass, ""},
		{"reverse scan ascends", "cp", "scan", reverse + scanned(x+","+y), Fail, "shows d/2 after d/1"},
		{"reverse scan ends early", "cp", "scan", reverse + scanned(y), Fail, "does not show d/1"},
		{"last key", "cp", "scan", reverse + `call{"limit":1} ` + scanned(y), Pass, ""},
		{"first key for the last", "cp", "scan", reverse + `call{"limit":1} ` + scanned(x), Fail, "does not show d/2"},

		{"count", "cp", "linearizable", puts + "b 7-8 count - prefix=d/ rev=3 count=2", Pass, ""},
		{"count is too low", "cp", "scan", puts + "b 7-8 count - prefix=d/ rev=3 count=1", Fail, "at least 2"},
		{"count is too high", "cp", "scan", puts + "b 7-8 count - prefix=d/ rev=3 count=3", Fail, "at most 2"},
		{"count is stale", "cp", "versions", puts + "b 7-8 count - prefix=d/ rev=1 count=1", Fail, "had completed earlier"},
		{"count after an unknown put", "cp", "scan", puts + "a 7-? put d/3 u\nb 8-9 count - prefix=d/ rev=4 count=3", Pass, ""},
		{"count after an unknown delete", "cp", "scan", unknown + "b 8-9 count - prefix=d/ rev=4 count=0", Pass, ""},

		{"prefix is deleted", "cp", "linearizable", deleted + "b 9-10 get d/2 nil rev=4\nb 11-12 get e z rev=3", Pass, ""},
		{"prefix may be deleted", "cp", "linearizable", unknown + "b 9-10 get d/2 nil rev=4", Pass, ""},
		{"key stays", "cp", "linearizable", deleted + "b 9-10 get d/2 y rev=2", Fail, "d/2"},
		{"key is still counted", "cp", "scan", deleted + "b 9-10 count - prefix=d/ rev=4 count=1", Fail, "at most 0"},
		{"another key is deleted", "cp", "linearizable", deleted + "b 9-10 get e nil rev=4", Fail, "ks/e"},
		{"wrong number is deleted", "cp", "versions", puts + "a 7-8 delete-prefix - prefix=d/ rev=4 count=1", Fail, "at least 2"},
		{"watch has all deletes", "cp", "watch", watched + `,{"key":"d/2","deleted":true,"replaced":2}]}`, Pass, ""},
		{"watch lacks a delete", "cp", "watch", watched + "]}", Fail, "d/2"},
	})
}

func TestRangesOnAP(t *testing.T) {
	const (
		puts    = "a 1-2 put d/1 x dot=p:1\nb 3-4 put d/2 y dot=q:1\na 5-6 put e z dot=p:2\n"
		x, y    = `{"key":"d/1","value":"x"}`, `{"key":"d/2","value":"y"}`
		view    = ` - prefix=d/ answer{"vectors":["p:3,q:1"]} `
		reverse = puts + "a 7-8 scan" + view + `call{"reverse":true} `
		deleted = puts + "a 7-8 delete-prefix - prefix=d/\n"
	)
	for _, policy := range []string{"lww", "siblings"} {
		runSetbackCases(t, []setbackCase{
			{"reverse scan", policy, "scan", reverse + scanned(y+","+x), Pass, ""},
			{"reverse scan ascends", policy, "scan", reverse + scanned(x+","+y), Fail, "shows d/2 after d/1"},
			{"reverse scan ends early", policy, "scan", reverse + scanned(y), Fail, "does not show x"},

			{"count", policy, "scan", puts + "a 7-8 count" + view + "count=2", Pass, ""},
			{"count is too low", policy, "scan", puts + "a 7-8 count" + view + "count=1", Fail, "at least 2"},
			{"count is beyond its view", policy, "scan", puts + `a 7-8 count - prefix=d/ answer{"vectors":["p:2"]} count=2`, Fail, "at most 1"},

			{"prefix is deleted", policy, "scan", deleted + "a 9-10 scan" + view, Pass, ""},
			{"concurrent put stays", policy, "scan", deleted + "a 9-10 scan" + view + scanned(y), Pass, ""},
			{"own put stays", policy, "scan", deleted + "a 9-10 scan" + view + scanned(x), Fail, "had deleted the prefix"},
			{"scanned put stays", policy, "scan", reverse + scanned(y+","+x) + "\na 9-10 delete-prefix - prefix=d/\na 11-12 scan" + view + scanned(y), Fail, "had deleted the prefix"},
			{"own put is still counted", policy, "scan", deleted + "a 9-10 count" + view + "count=2", Fail, "at most 1"},
			{"get finds nothing", policy, "causal", deleted + "a 9-10 get d/1 nil", Pass, ""},
			{"another key is deleted", policy, "causal", deleted + "a 9-10 get e nil", Fail, "ks/e"},
			{"later put is deleted", policy, "causal", deleted + "b 9-10 put d/2 later\nb 11-12 get d/2 nil", Fail, "later"},
			{"concurrent put is on a replica", policy, "resurrection", deleted + "n1 dump d/2 y\nn1 end", Pass, ""},
			{"own put is on a replica", policy, "resurrection", deleted + "n1 dump d/1 x\nn1 end", Fail, "is back"},
		})
	}
}

func scanned(list string) string { return `answer{"items":[` + list + "]}" }
