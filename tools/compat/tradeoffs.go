package main

import "slices"

// tradeoff lists workloads that older releases serve faster, and says why their advantage was given up.
type tradeoff struct {
	seeds []uint64
	// newest is the number of the newest release that is faster.
	newest string
	// factor limits how much slower the workloads may be.
	factor float64
	reason string
}

const sharedLink = "The large calls of a burst share the link, and finish together. " +
	"To begin with only 1 MiB lets the first calls finish sooner, but leaves a long link mostly idle."

// tradeoffs lists the only workloads that may be slower than on a release. None of their calls may fail.
var tradeoffs = []tradeoff{
	{
		seeds: []uint64{285, 340}, newest: "0.8.0", factor: 1.5,
		reason: "Many watches with Config.At share a feed, which takes one more round trip to open. " +
			"With a stream each, they would exceed the node's limit of streams.",
	},
	{
		seeds: []uint64{754}, newest: "0.6.0", factor: 1.8,
		reason: "After a second, the client moves to an equally near node, where its session waits once for replication. " +
			"Otherwise all clients of one seed would stay at that node.",
	},
	{
		seeds: []uint64{507, 807}, newest: "0.7.0", factor: 1.4,
		reason: "An append of over 64 KiB moves to a connection of its own, so small writes wait for that dial. " +
			"On a narrow link, the shared connection would hold up other groups.",
	},
	{
		seeds: []uint64{1000041, 1000048, 1000109, 1000205, 1000206, 1000252, 1000371}, newest: "0.7.0", factor: 1.7,
		reason: sharedLink,
	},
	{
		seeds: []uint64{1000232, 1000305}, newest: "0.6.0", factor: 1.5,
		reason: sharedLink,
	},
}

// findTradeoff returns the tradeoff in list that allows a workload to be slower than on a release by a factor.
func findTradeoff(list []tradeoff, seed uint64, baseline release, factor float64) (tradeoff, bool) {
	for _, t := range list {
		newest := slices.IndexFunc(releases, func(r release) bool { return r.number == t.newest })
		if slices.Contains(t.seeds, seed) && slices.Contains(releases[:newest+1], baseline) && factor <= t.factor {
			return t, true
		}
	}
	return tradeoff{}, false
}
