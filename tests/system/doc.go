// Package system tests dialkv as users run it. Its tests build kvctl and start it, and with it
// clusters of real processes. They kill nodes, cut power, upgrade from the released programs, and
// run the commands of the documentation. The tests in cmd/kvctl call the code of its commands
// directly.
//
// The folder testdata has a script for each group of commands. To run one script, and one test:
//
//	go -C tests test ./system -run TestScripts/cluster
//	go -C tests test ./system -run TestReleasedClusterIsUpgradedWhileInUse
//
// With GOCOVERDIR set to a directory, the program writes there which of its code has run.
//
// Without -run, tests that take long are skipped unless KV_TEST_LONG is set.
package system
