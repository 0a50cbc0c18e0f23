package store

import "time"

// Limits of one operation. They are the same on both ends of the wire.
const (
	MaxKey    = 4 << 10 // bytes of a key
	MaxValue  = 1 << 20 // bytes of a value
	MaxName   = 64      // bytes of a keyspace's or node's name
	MaxPage   = 1000    // items of a scan's page
	MaxField  = 4 << 10 // bytes of a set's member or of a field's name
	MaxFields = 1024    // members of a set, or fields of a map; all with their values have MaxValue bytes

	MaxTxnSteps = 1024    // comparisons, and steps of each branch, of a Txn
	MaxRequest  = 3 << 20 // bytes of keys and values in a Txn

	// MaxTxnRead is the bytes of the values that the gets of a Txn return. With the rest of the result they fit into a message.
	MaxTxnRead = 5_000_000
	// MaxTxnCompared is the bytes of the stored values that a Txn compares. A key counts once, and only if the size of
	// its value does not decide its comparisons.
	MaxTxnCompared = 16 << 20

	MinKeyTTL = time.Millisecond           // of a key
	MaxKeyTTL = 100 * 365 * 24 * time.Hour // of a key

	MinTTL = 100 * time.Millisecond // of a lease
	MaxTTL = 365 * 24 * time.Hour   // of a lease
)
