package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// Errors of files that are not damaged, but cannot be read.
var (
	ErrNoBackup = errors.New("the file is not a backup of a cluster")
	ErrVersion  = errors.New("the backup has a format that this release does not know")
)

// maxManifest limits the manifest, so that a file cannot make a reader allocate all memory.
const maxManifest = 256 << 20

// Verify reads a whole file in order, checks every checksum and row, and returns the manifest and the
// size of the file. Errors are ErrNoBackup, ErrVersion, backup.ErrDamaged, or those of file.
func Verify(file io.Reader) (m *logpb.BackupManifest, size int64, err error) {
	r, err := NewReader()
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()
	read := &output{Writer: io.Discard}
	v := &verifier{r: r, read: read, in: bufio.NewReaderSize(io.TeeReader(file, read), 64<<10), groups: make(map[int64]section)}
	if err := v.readMagic(); err != nil {
		return nil, 0, err
	}
	for m == nil {
		offset := v.offset()
		if m, err = v.readSection(); err != nil {
			return nil, 0, fmt.Errorf("after byte %d: %w", offset, err)
		}
	}
	if _, err = v.in.ReadByte(); err == nil {
		err = fmt.Errorf("%w: something follows its end", backup.ErrDamaged)
	}
	if err != io.EOF {
		return nil, 0, err
	}
	return m, read.bytes, v.checkManifest(m)
}

// verifier is the state of Verify.
type verifier struct {
	r      *Reader
	in     *bufio.Reader
	read   *output           // counts the bytes that in has read
	groups map[int64]section // the complete ones, by offset
}

// section is what a section was found to hold.
type section struct {
	mode  store.Mode
	entry *logpb.BackupGroup
}

func (v *verifier) offset() int64 { return v.read.bytes - int64(v.in.Buffered()) }

func (v *verifier) readMagic() error {
	line := make([]byte, len(magic))
	n, err := io.ReadFull(v.in, line)
	switch got := string(line[:n]); {
	case got == magic:
		return nil
	case err != nil && err != io.EOF && err != io.ErrUnexpectedEOF:
		return err
	case strings.HasPrefix(magic, got):
		return fmt.Errorf("%w: it is truncated after %d bytes", backup.ErrDamaged, n)
	case strings.HasPrefix(got, magicPrefix):
		return ErrVersion
	}
	return ErrNoBackup
}

// readSection reads the next section. It returns nil unless that is the manifest.
func (v *verifier) readSection() (*logpb.BackupManifest, error) {
	offset := v.offset()
	kind, err := v.r.begin(v.in)
	if err != nil {
		return nil, err
	}
	if kind == manifestKind {
		return v.readManifest()
	}
	mode, err := store.ParseMode(kind)
	if err != nil {
		return nil, fmt.Errorf("%w: a section has the kind %.20q", backup.ErrDamaged, kind)
	}
	g, incomplete := backup.InspectGroup(v.r, mode)
	if _, err := io.Copy(io.Discard, v.r); err != nil {
		return nil, err
	}
	if incomplete == nil {
		v.groups[offset] = section{mode, entryOf(g, offset, v.offset())}
	}
	return nil, nil
}

func (v *verifier) readManifest() (*logpb.BackupManifest, error) {
	b, err := io.ReadAll(io.LimitReader(v.r, maxManifest))
	if err != nil {
		return nil, err
	}
	m := new(logpb.BackupManifest)
	if len(b) == maxManifest || proto.Unmarshal(b, m) != nil {
		return nil, fmt.Errorf("%w: its manifest cannot be decoded", backup.ErrDamaged)
	}
	return m, nil
}

// checkManifest returns an error unless the file has every group that the manifest lists. It also checks
// the names that commands print.
func (v *verifier) checkManifest(m *logpb.BackupManifest) error {
	if errors.Join(contract.CheckName("backup", m.GetId()), contract.CheckName("cluster", m.GetCluster())) != nil {
		return fmt.Errorf("%w: its manifest has no valid ID", backup.ErrDamaged)
	}
	for _, k := range m.GetKeyspaces() {
		if contract.CheckName("keyspace", k.GetName()) != nil || k.GetGroups() == 0 || len(k.GetSaved()) != int(k.GetGroups()) {
			return fmt.Errorf("%w: the definition of keyspace %.70q is not valid", backup.ErrDamaged, k.GetName())
		}
		for number, listed := range k.GetSaved() {
			if !v.groups[listed.GetOffset()].matches(k.GetMode(), listed) {
				return fmt.Errorf("%w: group %d of keyspace %s is missing or incomplete", backup.ErrDamaged, number, k.GetName())
			}
		}
	}
	return nil
}

func (s section) matches(mode string, listed *logpb.BackupGroup) bool {
	for _, node := range listed.GetLacks() {
		if contract.CheckName("node", node) != nil {
			return false
		}
	}
	found := s.entry
	return found != nil && s.mode.String() == mode && found.Bytes == listed.Bytes &&
		found.Keys == listed.Keys && found.Leases == listed.Leases && found.Revision == listed.Revision
}
