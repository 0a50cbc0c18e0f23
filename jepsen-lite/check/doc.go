// Package check verifies histories. It reports whether the answers that clients received satisfy
// the guarantees of their keyspaces, how many operations this was checked with, and the fewest
// operations that prove a failure.
//
// The verdict of a checker is pass, fail, unknown or invalid, and only pass is a success. If a
// checker compared fewer operations than its floor, a pass becomes invalid, because a history
// without concurrency proves nothing. A fail always stays a fail. A checker that panics returns
// unknown.
//
// All checkers rely on a property of the workload: no value is written twice to a key, so a value
// identifies its write.
//
// This package chooses the checkers, applies the floors and builds the report. The checkers are in
// the packages below internal.
//
// Sources: Herlihy & Wing, "Linearizability" (TOPLAS 1990); Lamport, "How to Make a Multiprocessor
// Computer That Correctly Executes Multiprocess Programs" (IEEE Trans. Computers 1979); Gibbons &
// Korach, "Testing Shared Memories" (SIAM J. Comput. 1997); Bouajjani, Enea, Guerraoui & Hamza, "On
// Verifying Causal Consistency" (POPL 2017); AWDIT (PLDI 2025) for its complexity; Terry et al.,
// "Session Guarantees for Weakly Consistent Replicated Data" (PDIS 1994). DESIGN.md in the parent
// directory explains why the results can be trusted.
package check
