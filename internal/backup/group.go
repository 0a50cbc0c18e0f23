package backup

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// The stream of an ap group has a row for each sibling. Its value is a logpb.Sibling without a dot.
// The rows of a key follow each other, in the order in which the siblings are shown. A counter has
// one row, with its sum in decimal.

// WriteHeader writes the first part of a group's stream.
func (w *Writer) WriteHeader(h *logpb.SnapshotHeader) {
	h.Version = Format
	w.message(h)
}

// WriteSibling writes a row of an ap group.
func (w *Writer) WriteSibling(key string, s *logpb.Sibling) {
	w.Part(append([]byte{rowRecord}, key...))
	w.message(s)
}

func (w *Writer) message(m proto.Message) {
	b, err := proto.Marshal(m)
	if w.err == nil {
		w.err = err
	}
	w.Part(b)
}

// ReadHeader reads the first part of a group's stream.
func (r *Reader) ReadHeader() (*logpb.SnapshotHeader, error) {
	first, err := r.Part()
	if err == io.EOF {
		err = fmt.Errorf("%w: a stream without a header", ErrDamaged)
	}
	if err != nil {
		return nil, err
	}
	return parseHeader(first)
}

// ReadSibling reads a row of an ap group. It returns io.EOF at the end of an intact stream.
func (r *Reader) ReadSibling() (key string, s *logpb.Sibling, err error) {
	name, value, err := r.pair()
	if err != nil {
		return "", nil, err
	}
	key, s = string(name[1:]), new(logpb.Sibling)
	if err := errors.Join(contract.CheckKey(key), proto.Unmarshal(value, s)); err != nil {
		return "", nil, fmt.Errorf("%w: row %.40q: %w", ErrDamaged, name, err)
	}
	return key, s, nil
}

// pair reads the key of a row, which is not empty, and its value.
func (r *Reader) pair() (key, value []byte, err error) {
	if key, err = r.Part(); err != nil {
		return nil, nil, err
	}
	if value, err = r.Part(); err == io.EOF || err == nil && len(key) == 0 {
		err = fmt.Errorf("%w: a row lacks its key or its value", ErrDamaged)
	}
	return key, value, err
}

// InspectGroup reads the stream of one group to its checksum, and returns its revision and the
// numbers of its keys and leases. Errors are ErrDamaged or those of in.
func InspectGroup(in io.Reader, mode store.Mode) (Group, error) {
	r := NewReader(in)
	h, err := r.ReadHeader()
	if err != nil {
		return Group{}, err
	}
	g := Group{Revision: h.State.Revision, Epoch: h.State.Epoch, Node: h.Node, Saved: time.UnixMilli(h.SavedMs)}
	if mode == store.CP {
		err = g.rows(r)
	} else {
		err = g.siblings(r)
	}
	return g, err
}

// siblings reads the rest of an ap group's stream and counts its keys.
func (g *Group) siblings(r *Reader) error {
	for last := ""; ; {
		key, _, err := r.ReadSibling()
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case key < last:
			return fmt.Errorf("%w: its rows are not in order", ErrDamaged)
		case key > last:
			g.Keys++
		}
		last = key
	}
}

const (
	restorePrefix, migrationPrefix = "restoring-", "migrating-"
	stagingSuffix                  = len("-01234567")
	stagedName                     = store.MaxName - len(migrationPrefix) - stagingSuffix // bytes of a keyspace's name that fit into a staging name
)

// StagingName returns the name that a keyspace has while it is restored from a backup. The name ends
// with a checksum, so that no user chooses it by accident.
func StagingName(keyspace string) string { return stagingName(restorePrefix, keyspace) }

// MigrationName is like StagingName, for the copy that a migration fills. A checksum replaces the end of a long name.
func MigrationName(keyspace string) string {
	if len(keyspace) > stagedName {
		keyspace = fmt.Sprintf("%.*s-%08x", stagedName-stagingSuffix, keyspace, crc32.Checksum([]byte(keyspace), castagnoli))
	}
	return stagingName(migrationPrefix, keyspace)
}

func stagingName(prefix, keyspace string) string {
	short := []byte(keyspace)[:min(len(keyspace), stagedName)]
	return fmt.Sprintf("%s%s-%08x", prefix, short, crc32.Checksum(short, castagnoli))
}

// IsMigration reports whether the name is a result of MigrationName.
func IsMigration(name string) bool {
	return strings.HasPrefix(name, migrationPrefix) && IsStaging(name)
}

// IsStaging reports whether the name is a result of StagingName or MigrationName.
func IsStaging(name string) bool {
	prefix := name[:strings.IndexByte(name, '-')+1]
	rest := name[len(prefix):]
	return (prefix == restorePrefix || prefix == migrationPrefix) && len(rest) > stagingSuffix &&
		stagingName(prefix, rest[:len(rest)-stagingSuffix]) == name
}
