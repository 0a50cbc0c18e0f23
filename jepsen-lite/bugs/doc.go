// Package bugs is the table of planted bugs: for each bug, the plan that reveals it and the
// checkers that must catch it. A harness that has never caught a bug proves nothing. So every bug
// of internal/testing/mutant is listed here, in a row whose plan catches it or, if no plan does, with a
// unit test that fails with it.
//
// The table contains names and plans but no bugs, so it is the same in every build. A process has
// the same planted bug from its start to its end. So each run of a row is a separate process, which
// needs a build with -tags mutants:
//
//	go test -tags mutants ./jepsen-lite/sim -run Mutants   # in virtual time
//	kvctl check bugs                                       # in real time
package bugs
