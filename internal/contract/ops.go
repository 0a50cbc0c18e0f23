package contract

import "github.com/dialkv/dialkv/store"

// OpProperty is a set of properties of an Op. Quotas, permissions, staleness samples and recorded histories depend on
// them. A Transact has those of its steps, and none of its own.
type OpProperty uint8

const (
	// OpIsStep means that the operation acts on one key, and can be a Step of a Txn.
	OpIsStep OpProperty = 1 << iota
	// OpAddsData means that a keyspace rejects the operation once it has reached its quota.
	OpAddsData
	// OpChangesValue means that the operation may change or delete the value of its key.
	OpChangesValue
	// OpChangesRange means that the operation may change or delete any key that begins with Command.Prefix.
	OpChangesRange
	// OpNeedsRead means that the caller needs the read permission, because the result may show a value.
	OpNeedsRead
	// OpNeedsWrite means that the caller needs the write permission: for the key, for the range or, if the operation has
	// neither, for any key of the keyspace.
	OpNeedsWrite
)

// properties has a row for each Op.
var properties = [...]OpProperty{
	store.Get:          OpIsStep | OpNeedsRead,
	store.Put:          OpIsStep | OpAddsData | OpChangesValue | OpNeedsWrite,
	store.Increment:    OpIsStep | OpAddsData | OpChangesValue | OpNeedsRead | OpNeedsWrite,
	store.Delete:       OpIsStep | OpChangesValue | OpNeedsWrite,
	store.SetTTL:       OpIsStep | OpNeedsWrite,
	store.RemoveTTL:    OpIsStep | OpNeedsWrite,
	store.DeletePrefix: OpChangesRange | OpNeedsWrite,
	store.Transact:     0,
	store.Grant:        OpNeedsWrite,
	store.KeepAlive:    OpNeedsWrite,
	store.Revoke:       OpNeedsWrite, // its keys disappear as if the lease had expired
	store.OpenSession:  OpNeedsWrite,
	store.CloseSession: OpNeedsWrite,
}

// Has reports whether an operation has all properties in p. An unknown operation has none.
func Has(o store.Op, p OpProperty) bool { return int(o) < len(properties) && properties[o]&p == p }

// writesKey reports whether an operation is a write of one key.
func writesKey(o store.Op) bool { return Has(o, OpIsStep|OpNeedsWrite) }
