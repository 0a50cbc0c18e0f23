package contract

import (
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/store"
)

// CheckKey accepts non-empty UTF-8 of at most MaxKey bytes.
func CheckKey(key string) error {
	switch {
	case key == "":
		return hint.EmptyKey.On(&store.Error{Code: store.Invalid, Msg: "the key is empty"})
	case len(key) > store.MaxKey:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the key has %d bytes, the limit is %d", len(key), store.MaxKey), Try: "a shorter key, or its hash"}
	case !utf8.ValidString(key):
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the key %.40q is not UTF-8", key), Try: "encode it, for example as hex or base64url"}
	}
	return nil
}

// CheckField accepts non-empty UTF-8 of at most MaxField bytes.
func CheckField(field string) error {
	switch {
	case field == "":
		return &store.Error{Code: store.Invalid, Msg: "the member or field is empty", Try: "at least one byte"}
	case len(field) > store.MaxField:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the member or field has %d bytes, the limit is %d", len(field), store.MaxField), Try: "a shorter one, or its hash"}
	case !utf8.ValidString(field):
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the member or field %.40q is not UTF-8", field), Try: "encode it, for example as hex or base64url"}
	}
	return nil
}

// CheckValue accepts at most MaxValue bytes.
func CheckValue(value []byte) error {
	if len(value) > store.MaxValue {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the value has %d bytes, the limit is %d", len(value), store.MaxValue), Try: "split it over several keys, or store it elsewhere and put its address here"}
	}
	return nil
}

// CheckName accepts names of nodes and keyspaces: letters, digits, dot, dash and underscore,
// beginning with a letter or digit. what is the kind of name, for the error.
func CheckName(what, name string) error {
	if len(name) > store.MaxName {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the %s name has %d bytes, the limit is %d", what, len(name), store.MaxName)}
	}
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
		if !letter && (i == 0 || r != '.' && r != '-' && r != '_') {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the %s name %.40q has %q at byte %d", what, name, r, i), Try: "letters, digits, and . - _ after the first"}
		}
	}
	if name == "" {
		return &store.Error{Code: store.Invalid, Msg: "the " + what + " name is empty"}
	}
	return nil
}

// CheckKeyTTL accepts the TTL of a key: MinKeyTTL to MaxKeyTTL.
func CheckKeyTTL(ttl time.Duration) error {
	if ttl < store.MinKeyTTL || ttl > store.MaxKeyTTL {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the TTL is %v, it must be between %v and 100 years", ttl, store.MinKeyTTL), Try: "10s, for example, or none at all"}
	}
	return nil
}

// CheckTTL accepts the TTL of a lease: MinTTL to MaxTTL.
func CheckTTL(ttl time.Duration) error {
	if ttl < store.MinTTL || ttl > store.MaxTTL {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the TTL is %v, it must be between %v and %v", ttl, store.MinTTL, store.MaxTTL), Try: "10s, for example, or none at all"}
	}
	return nil
}
