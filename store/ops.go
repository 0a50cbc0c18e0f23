package store

import "fmt"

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

// ops has a row for each Op.
var ops = [...]struct {
	name       string
	properties OpProperty
}{
	Get:          {"get", OpIsStep | OpNeedsRead},
	Put:          {"put", OpIsStep | OpAddsData | OpChangesValue | OpNeedsWrite},
	Increment:    {"incr", OpIsStep | OpAddsData | OpChangesValue | OpNeedsRead | OpNeedsWrite},
	Delete:       {"delete", OpIsStep | OpChangesValue | OpNeedsWrite},
	SetTTL:       {"set-ttl", OpIsStep | OpNeedsWrite},
	RemoveTTL:    {"remove-ttl", OpIsStep | OpNeedsWrite},
	DeletePrefix: {"delete-prefix", OpChangesRange | OpNeedsWrite},
	Transact:     {"txn", 0},
	Grant:        {"lease-grant", OpNeedsWrite},
	KeepAlive:    {"lease-keepalive", OpNeedsWrite},
	Revoke:       {"lease-revoke", OpNeedsWrite}, // its keys disappear as if the lease had expired
	OpenSession:  {"open-session", OpNeedsWrite},
	CloseSession: {"close-session", OpNeedsWrite},
}

// Has reports whether the operation has all properties in p. An unknown operation has none.
func (o Op) Has(p OpProperty) bool { return int(o) < len(ops) && ops[o].properties&p == p }

// writesKey reports whether the operation is a write of one key.
func (o Op) writesKey() bool { return o.Has(OpIsStep | OpNeedsWrite) }

func (o Op) String() string {
	if int(o) < len(ops) && ops[o].name != "" {
		return ops[o].name
	}
	return fmt.Sprintf("op(%d)", uint8(o))
}
