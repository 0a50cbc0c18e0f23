// Package replay tests that the state machine of a cp group stores the same rows as those of the releases. A replica
// must reach the state of its peers, also if they have applied an entry with other code. The rows include the responses
// that a write session keeps for retries, with the text of their errors.
//
// For each release, testdata has logs of the commands that its leaders may propose, and a digest of the rows that the
// release has stored for each entry. The logs have no restores, and do not reach the limits for the numbers of leases and
// sessions. The state machines of 0.1.0 and 0.2.0 cannot run alone, so they have no logs. To add a release, run at its commit:
//
//	go test ./store/cp/internal/replay -run TestEveryOperationIsDrawn -release 0.10.0
package replay
