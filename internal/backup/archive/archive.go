// Package archive reads and writes the file that holds a backup of a cluster.
//
// A file is the line "dialkv backup 1", followed by sections. A section is a stream of package backup,
// so it ends with a checksum. Its first part names its kind. The other parts are blocks of its
// contents, each compressed by itself with Zstandard. A section of the kind cp or ap contains the
// stream of one group. The last section contains a logpb.BackupManifest.
//
// A file is written strictly in order, so it can go to a pipe. If a node fails while it sends a
// group, the incomplete section stays in the file. Only the sections that the manifest lists count.
package archive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

const (
	magicPrefix  = "dialkv backup "
	magic        = magicPrefix + "1\n"
	manifestKind = "manifest"
	blockBytes   = 256 << 10 // before compression
)

// Writer writes a file. After an error of its output it does nothing.
type Writer struct {
	out     output
	encoder *zstd.Encoder
	block   *bufio.Writer
}

// output counts the bytes of the file, and keeps the first error.
type output struct {
	io.Writer
	bytes int64
	err   error
}

func (o *output) Write(b []byte) (n int, err error) {
	if o.err == nil {
		n, o.err = o.Writer.Write(b)
		o.bytes += int64(n)
	}
	return n, o.err
}

// NewWriter begins a file.
func NewWriter(out io.Writer) *Writer {
	w := &Writer{out: output{Writer: out}, block: bufio.NewWriterSize(nil, blockBytes)}
	w.encoder, w.out.err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(blockBytes))
	_, _ = io.WriteString(&w.out, magic) // Err returns the error
	return w
}

// Err returns the first error of the output.
func (w *Writer) Err() error { return w.out.err }

// Bytes returns the size of the file so far.
func (w *Writer) Bytes() int64 { return w.out.bytes }

// AddGroup verifies the stream of a group and writes it as a section. It returns the entry for the
// manifest. After an error it may be called again, unless Err returns one.
func (w *Writer) AddGroup(mode store.Mode, stream io.Reader) (*logpb.BackupGroup, error) {
	var g backup.Group
	offset := w.Bytes()
	err := w.section(mode.String(), func(contents io.Writer) (err error) {
		g, err = backup.InspectGroup(io.TeeReader(stream, contents), mode)
		return err
	})
	return entryOf(g, offset, w.Bytes()), err
}

func entryOf(g backup.Group, begin, end int64) *logpb.BackupGroup {
	return &logpb.BackupGroup{Offset: begin, Bytes: end - begin, Keys: g.Keys, Leases: g.Leases, Revision: g.Revision}
}

// Finish ends the file with its manifest.
func (w *Writer) Finish(m *logpb.BackupManifest) error {
	b, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return w.section(manifestKind, func(contents io.Writer) error {
		_, err := contents.Write(b)
		return err
	})
}

// section writes a section with what fill writes. It ends the section even if fill fails.
func (w *Writer) section(kind string, fill func(contents io.Writer) error) error {
	if w.Err() != nil {
		return w.Err()
	}
	parts := backup.NewWriter(&w.out)
	parts.Part([]byte(kind))
	w.block.Reset(&compressor{encoder: w.encoder, parts: parts})
	failed := fill(w.block)
	if err := errors.Join(w.block.Flush(), parts.Close()); err != nil {
		return w.Err()
	}
	return failed
}

// compressor writes compressed blocks as parts.
type compressor struct {
	encoder *zstd.Encoder
	parts   *backup.Writer
	buffer  []byte
}

func (c *compressor) Write(b []byte) (int, error) {
	for block := range slices.Chunk(b, blockBytes) {
		c.buffer = c.encoder.EncodeAll(block, c.buffer[:0])
		if c.parts.Part(c.buffer); c.parts.Err() != nil {
			return 0, c.parts.Err()
		}
	}
	return len(b), nil
}

// Reader reads the contents of sections, one after the other.
type Reader struct {
	decoder *zstd.Decoder
	parts   *backup.Reader
	buffer  []byte
	blocks  backup.Chunks
	err     error // that has ended the section; io.EOF if its checksum is right
}

// NewReader returns a reader without a section. The caller must close it.
func NewReader() (*Reader, error) {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*blockBytes))
	return &Reader{decoder: decoder}, err
}

// Close releases the memory of the reader.
func (r *Reader) Close() { r.decoder.Close() }

// Open makes Read return the stream of a group that the manifest of the file lists.
func (r *Reader) Open(file io.ReadSeeker, g *logpb.BackupGroup) error {
	if _, err := file.Seek(g.GetOffset(), io.SeekStart); err != nil {
		return err
	}
	_, err := r.begin(io.LimitReader(file, g.GetBytes()))
	return err
}

// begin starts to read a section, and returns its kind.
func (r *Reader) begin(in io.Reader) (kind string, err error) {
	r.parts, r.blocks, r.err = backup.NewReader(in), backup.Chunks{Next: r.nextBlock}, nil
	first, err := r.parts.Part()
	if err == io.EOF {
		err = fmt.Errorf("%w: a section is empty", backup.ErrDamaged)
	}
	return string(first), err
}

// Read reads the contents of the current section. It returns io.EOF only after the right checksum.
func (r *Reader) Read(b []byte) (n int, err error) {
	if r.err == nil {
		n, r.err = r.blocks.Read(b)
	}
	return n, r.err
}

func (r *Reader) nextBlock() ([]byte, error) {
	block, err := r.parts.Part()
	if err != nil {
		return nil, err
	}
	if r.buffer, err = r.decoder.DecodeAll(block, r.buffer[:0]); err != nil {
		return nil, fmt.Errorf("%w: a block cannot be decompressed: %s", backup.ErrDamaged, err.Error())
	}
	return r.buffer, nil
}
