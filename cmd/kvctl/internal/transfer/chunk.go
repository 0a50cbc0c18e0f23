package transfer

import (
	"context"
	"fmt"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

const (
	// A chunk ends after chunkValues values or chunkBytes bytes. An import holds two chunks in memory.
	chunkValues = 8192
	chunkBytes  = 8 << 20
	// batchRows and batchBytes limit a batch of several rows, so that it does not delay the writes of others.
	batchRows  = 128
	batchBytes = 256 << 10
)

// chunk is a part of a file whose writes may be concurrent.
type chunk struct {
	positions []rowfile.Position // of its rows, in order
	writers   []*batch           // for each row, the batch that writes it or a later row that replaces it
	batches   []*batch
	err       error // why the file cannot be read on; the chunk then has no rows
}

// batch is rows of one group that are written together: a transaction on cp, or a single row.
type batch struct {
	shard   uint32
	rows    []rowfile.Row
	bytes   int
	outcome store.Outcome
}

// describe adds the lines of the batch to the error of its write.
func (b *batch) describe(err error) *store.Error {
	e := storeerr.Copy(err)
	where := b.rows[0].Where()
	if n := len(b.rows); n > 1 {
		where = fmt.Sprintf("%d rows from %s to %s", n, where, b.rows[n-1].Where())
	}
	if e.Msg != "" {
		where += ": "
	}
	e.Msg, e.Call = where+e.Msg, store.Call{Name: "import", At: e.Call.At} // other rows may have been written
	return e
}

// readChunks sends the rows of a file to out until ctx ends, and closes out.
func (k *Keyspace) readChunks(ctx context.Context, file *rowfile.File, out chan<- *chunk) {
	defer close(out)
	send := func(c *chunk) bool {
		select {
		case out <- c:
			return true
		case <-ctx.Done():
			return false
		}
	}
	var rows []rowfile.Row
	values, bytes := 0, 0
	for row, err := range file.Rows() {
		if err := k.checkRow(row, err); err != nil {
			send(&chunk{err: err})
			return
		}
		rows, values, bytes = append(rows, row), values+len(row.Values), bytes+row.Size()
		if values < chunkValues && bytes < chunkBytes {
			continue
		}
		if !send(k.newChunk(rows)) {
			return
		}
		rows, values, bytes = rows[:0], 0, 0
	}
	send(k.newChunk(rows))
}

// target is what a row replaces: a key, or one of its members or fields.
type target struct{ key, name string }

func targetOf(row rowfile.Row) target {
	if row.Partial {
		return target{row.Key, row.Values[0].Name}
	}
	return target{key: row.Key}
}

// newChunk divides rows into batches. Of several rows with one target, only the last is in a batch.
func (k *Keyspace) newChunk(rows []rowfile.Row) *chunk {
	c := &chunk{positions: make([]rowfile.Position, len(rows)), writers: make([]*batch, len(rows))}
	last := make(map[target]int, len(rows))
	for i, row := range rows {
		c.positions[i], last[targetOf(row)] = row.Position, i
	}
	open := make(map[uint32]*batch) // the transaction of each shard that takes more rows
	for i, row := range rows {
		if last[targetOf(row)] != i {
			continue
		}
		shard := k.info.Shard(row.Key)
		b := open[shard]
		if k.info.Mode != store.CP || b == nil || len(b.rows) == batchRows || b.bytes+row.Size() > batchBytes {
			b = &batch{shard: shard, outcome: store.Failed}
			c.batches = append(c.batches, b)
			open[shard] = b
		}
		b.rows, b.bytes, c.writers[i] = append(b.rows, row), b.bytes+row.Size(), b
	}
	for i, row := range rows {
		if c.writers[i] == nil {
			c.writers[i] = c.writers[last[targetOf(row)]]
		}
	}
	return c
}
