package ap

import (
	"slices"
	"time"
)

// These are the row types and limits of the internal packages on which the tests of whole groups rely.
const (
	rowSiblings = 'a'
	rowBase     = 'b'
	rowCut      = 'c'
	rowDeadline = 'd'
	rowGone     = 'g'
	rowKey      = 'k'
	rowLog      = 'l'
	rowSelf     = 'm'
	rowRequest  = 'r'
	rowStaged   = 's'

	cutsPerLog  = 64
	expiryBatch = 256
	maxSiblings = 64
	notePeriod  = time.Second
	viewAge     = 10 * time.Second

	wireVersion  = 1
	frameEntries = 512
	manyWrites   = 4
	batchDelay   = 10 * time.Millisecond
	forwardDelay = 40 * time.Millisecond
	heartbeat    = 500 * time.Millisecond
	mostPause    = time.Second
	silence      = 3 * time.Second

	maxTurnWait      = 1200 * time.Millisecond
	snapshotPatience = 2 * time.Second

	clockMemory = time.Hour
	watchBatch  = 256
	watchDeaf   = 5 * time.Second
)

func keyRow(key string) []byte { return append([]byte{rowKey}, key...) }

func without(list, out []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(name string) bool { return slices.Contains(out, name) })
}
