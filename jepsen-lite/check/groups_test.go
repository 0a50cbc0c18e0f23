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

func TestLeaseKeepsItsIDInARestoredGroup(t *testing.T) {
	script := func(call, group, readAt string) string {
		return `
			a 10-20 put y v rev=1 group=3/0 ttl_ms=100
			a 100-110 put x v rev=2 group=3/0 ttl_ms=1000 granted=2
			a 800-810 ` + call + ` - lease=2 group=` + group + `
			a 820-830 get y nil rev=3 group=7/0
			b ` + readAt + ` get x nil rev=4 group=7/0`
	}
	pass, fail := map[string]Verdict{"ttl": Pass}, map[string]Verdict{"ttl": Fail}
	runCases(t, []scriptCase{
		{"revoked", script("lease-revoke", "7/0", "900-910"), pass},
		{"revoked in another shard", script("lease-revoke", "7/1", "900-910"), fail},
		{"renewed", script("lease-keepalive", "7/0", "1500-1510"), fail},
		{"renewed in another shard", script("lease-keepalive", "7/1", "1500-1510"), pass},
	})
}
