package check

import "testing"

func TestScanCoversOnlyItsGroup(t *testing.T) {
	script := func(group string) string {
		return `
			a 1-2 put p/1 v1 rev=1 replaced=0 group=0
			a 3-4 put p/2 v2 rev=2 replaced=0 group=` + group + `
			b 5-6 scan - call{"prefix":"p/"} answer{"revision":2,"group":"0","items":[{"key":"p/1","value":"v1","revision":1}]}`
	}
	runCases(t, []scriptCase{
		{"lacks a key of another group", script("1"), map[string]Verdict{"scan": Pass, "linearizable": Pass}},
		{"lacks a key of its own group", script("0"), map[string]Verdict{"scan": Fail, "linearizable": Fail}},
	})
}

func TestLeasesOfGroupsAreApart(t *testing.T) {
	script := func(group string) string {
		return `
			a 100-110 put x v rev=1 group=0 call{"ttl_ms":1000} answer{"granted":1}
			a 900-910 lease-keepalive - lease=1 group=` + group + `
			b 1500-1510 get x nil rev=2 group=0`
	}
	runCases(t, []scriptCase{
		{"a lease of another group was renewed", script("1"), map[string]Verdict{"ttl": Pass}},
		{"the lease of the key was renewed", script("0"), map[string]Verdict{"ttl": Fail}},
	})
}
