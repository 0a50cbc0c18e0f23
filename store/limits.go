package store

import (
	"fmt"
	"time"
	"unicode/utf8"
)

// Limits of one operation. They are the same on both ends of the wire.
const (
	MaxKey    = 4 << 10 // bytes of a key
	MaxValue  = 1 << 20 // bytes of a value
	MaxName   = 64      // bytes of a keyspace's or node's name
	MaxPage   = 1000    // items of a scan's page
	MaxField  = 4 << 10 // bytes of a set's member or of a field's name
	MaxFields = 1024    // members of a set, or fields of a map; all with their values have MaxValue bytes

	MaxTxnSteps = 1024    // comparisons, and steps of each branch, of a Txn
	MaxSteps    = 128     // takes the place of MaxTxnSteps at cluster version 1
	MaxRequest  = 3 << 20 // bytes of keys and values in a Txn

	// MaxTxnRead is the bytes of the values that the gets of a Txn return. With the rest of the result they fit into a message.
	MaxTxnRead = 5_000_000
	// MaxTxnCompared is the bytes of the stored values that a Txn compares. A key counts once, and only if the size of
	// its value does not decide its comparisons.
	MaxTxnCompared = 16 << 20

	MinKeyTTL = time.Millisecond           // of a key
	MaxKeyTTL = 100 * 365 * 24 * time.Hour // of a key

	MinTTL = 100 * time.Millisecond // of a lease, and of a key at nodes of earlier releases
	MaxTTL = 365 * 24 * time.Hour   // of a lease, and of a key at nodes of earlier releases
)

// CheckKey accepts non-empty UTF-8 of at most MaxKey bytes.
func CheckKey(key string) error {
	switch {
	case key == "":
		return &Error{Code: Invalid, Msg: "the key is empty", Try: "a key of at least one byte"}
	case len(key) > MaxKey:
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the key has %d bytes, the limit is %d", len(key), MaxKey), Try: "a shorter key, or its hash"}
	case !utf8.ValidString(key):
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the key %q is not UTF-8", clip(key)), Try: "encode it, for example as hex or base64url"}
	}
	return nil
}

// CheckField accepts non-empty UTF-8 of at most MaxField bytes.
func CheckField(field string) error {
	switch {
	case field == "":
		return &Error{Code: Invalid, Msg: "the member or field is empty", Try: "at least one byte"}
	case len(field) > MaxField:
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the member or field has %d bytes, the limit is %d", len(field), MaxField), Try: "a shorter one, or its hash"}
	case !utf8.ValidString(field):
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the member or field %q is not UTF-8", clip(field)), Try: "encode it, for example as hex or base64url"}
	}
	return nil
}

// CheckValue accepts at most MaxValue bytes.
func CheckValue(value []byte) error {
	if len(value) > MaxValue {
		return &Error{Code: TooLarge, Msg: fmt.Sprintf("the value has %d bytes, the limit is %d", len(value), MaxValue), Try: "split it over several keys, or store it elsewhere and put its address here"}
	}
	return nil
}

// CheckName accepts names of nodes and keyspaces: letters, digits, dot, dash and underscore,
// beginning with a letter or digit. what is the kind of name, for the error.
func CheckName(what, name string) error {
	if len(name) > MaxName {
		return &Error{Code: Invalid, Msg: fmt.Sprintf("the %s name has %d bytes, the limit is %d", what, len(name), MaxName)}
	}
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		if !letter && (i == 0 || r != '.' && r != '-' && r != '_') {
			return &Error{Code: Invalid, Msg: fmt.Sprintf("the %s name %q has %q at byte %d", what, clip(name), r, i), Try: "letters, digits, and . - _ after the first"}
		}
	}
	if name == "" {
		return &Error{Code: Invalid, Msg: "the " + what + " name is empty"}
	}
	return nil
}

// clip shortens input for an error message.
func clip(s string) string {
	const most = 40
	if len(s) <= most {
		return s
	}
	return s[:most] + "…"
}
