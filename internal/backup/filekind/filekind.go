// Package filekind recognizes a file by its first bytes, so that a sound file that is given to the wrong command
// is not called damaged.
package filekind

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"slices"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/store"
)

// Kind is a kind of file.
type Kind struct {
	name string
	try  string // how to read it
}

// The kinds that Of returns.
var (
	Unknown  = Kind{}
	Backup   = Kind{"a backup of a cluster", "kvctl backup verify or kvctl backup restore"}
	Snapshot = Kind{"a snapshot of one keyspace", "kvctl snapshot verify or kvctl snapshot restore"}
	Text     = Kind{"text", "kvctl import, which reads exports and tables"}
	Gzip     = Kind{"compressed with gzip", "the output of gunzip <FILE"}
	Zstd     = Kind{"compressed with zstd", "the output of zstd -dc FILE"}
)

const (
	headBytes = 512
	minText   = 4 // fewer bytes may be the length with which a truncated snapshot begins
)

var (
	backupLine = regexp.MustCompile(`^dialkv backup \d+\n`)
	// snapshotHeader begins an encoded logpb.SnapshotHeader: its version, and the tag of its keyspace.
	snapshotHeader = []byte{0x08, backup.Format, 0x10}
)

// Of returns the kind of the file that begins with head. The rest of the file may be damaged.
func Of(head []byte) Kind {
	switch _, n := binary.Uvarint(head); {
	case backupLine.Match(head):
		return Backup
	case bytes.HasPrefix(head, []byte("\x1f\x8b")):
		return Gzip
	case bytes.HasPrefix(head, []byte("\x28\xb5\x2f\xfd")):
		return Zstd
	case n > 0 && bytes.HasPrefix(head[n:], snapshotHeader):
		return Snapshot
	case len(head) >= minText && !slices.ContainsFunc(head, func(b byte) bool { return b < '\t' }):
		return Text
	}
	return Unknown
}

// InsteadOf returns Invalid if k is known and is not the wanted kind, and otherwise nil.
func (k Kind) InsteadOf(wanted Kind) error {
	if k == Unknown || k == wanted {
		return nil
	}
	return &store.Error{Code: store.Invalid, Msg: "the file is not " + wanted.name + ": it is " + k.name, Try: k.try}
}

// Head is a writer that keeps the first bytes of a stream, for Of.
type Head []byte

// Write never fails.
func (h *Head) Write(b []byte) (int, error) {
	*h = append(*h, b[:min(len(b), headBytes-len(*h))]...)
	return len(b), nil
}
