package transfer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// writers is the number of calls in progress. The client allows as many for one group.
	writers = 128
	// interruptGrace is how long calls in progress may still take after an interrupt. Their outcome
	// is known if they end in time.
	interruptGrace = 2 * time.Second
)

// Import writes the rows of a file that has no bad rows. The report says what became of each row,
// also if there is an error. progress is called with the number of rows that are written.
//
// A row replaces the content of its key, so an import can be repeated. The file is written in
// chunks. The writes of a chunk are concurrent and have different keys, and the next chunk begins
// when all of them have succeeded. So the last row of a key wins.
func (k *Keyspace) Import(ctx context.Context, file *Checked, progress func(rows int)) (Report, error) {
	im := &importer{Keyspace: k, sessions: make([]*client.Session, k.info.Groups)}
	for i := range im.sessions {
		im.sessions[i] = k.client.NewSession()
	}
	report := Report{rows: file.Rows}
	if err := im.prepare(ctx, file.probes); err != nil {
		return report, err
	}
	ctx, stop := context.WithCancel(ctx)
	chunks := make(chan *chunk)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop()
	reader.Go(func() { k.readChunks(ctx, file.file, chunks) })
	for c := range chunks {
		if c.err != nil {
			return report, c.err
		}
		err := im.writeChunk(ctx, c)
		if report.add(c); err != nil {
			return report, err
		}
		progress(report.Written.Rows)
	}
	switch {
	case report.Written.Rows == file.Rows:
		return report, nil
	case ctx.Err() != nil:
		return report, interrupted()
	}
	return report, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the file has changed: it had %d rows when it was checked", file.Rows), Try: "again when the file is complete"}
}

func interrupted() error { return &store.Error{Code: store.Canceled, Msg: "interrupted"} }

// importer is an Import in progress.
type importer struct {
	*Keyspace
	// sessions has one session for each shard. It orders the writes of a key at all replicas of an
	// ap group. A common session would also make the groups depend on each other.
	sessions []*client.Session
}

// prepare makes the sessions cover what the keyspace holds, if rows are written by comparing them
// with that. Otherwise a counter would get the increments of an earlier import a second time.
func (im *importer) prepare(ctx context.Context, probes map[uint32]string) error {
	if im.info.Mode == store.CP || im.info.Policy == store.LWW {
		return nil
	}
	required := im.info.Policy == store.Counter && !im.AllowStale
	var warn sync.Once
	var gaveUp atomic.Bool
	err := im.eachGroup(ctx, func(ctx context.Context, shard uint32) error {
		key, used := probes[shard]
		if !used || gaveUp.Load() {
			return nil
		}
		err := im.catchUp(ctx, im.sessions[shard], store.Query{Key: key})
		switch {
		case required:
			return err
		case errors.Is(err, store.TooStale):
			gaveUp.Store(true)
			warn.Do(func() { im.Warn("a replica does not respond; values that only it holds are not replaced") })
		}
		return nil // if the group cannot be used, the writes say why
	})
	return withStaleHint(err, "again when all replicas run; or --allow-stale, which may count a row of an earlier import twice")
}

// writeChunk writes the batches of a chunk and records their outcomes. After a failure or an
// interrupt it begins no more batches, and waits for those in progress.
func (im *importer) writeChunk(ctx context.Context, c *chunk) error {
	calls, cancelCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelCalls()
	defer context.AfterFunc(ctx, func() {
		_ = sleep.For(calls, interruptGrace) // it ends early when the chunk is done
		cancelCalls()
	})()
	attempts, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	var next, written atomic.Int64
	var all sync.WaitGroup
	for range min(writers, len(c.batches)) {
		all.Go(func() {
			for i := next.Add(1); i <= int64(len(c.batches)) && attempts.Err() == nil; i = next.Add(1) {
				b := c.batches[i-1]
				if err := im.writeBatch(attempts, calls, b); err != nil {
					fail(b.describe(err))
					return
				}
				written.Add(1)
			}
		})
	}
	all.Wait()
	if written.Load() == int64(len(c.batches)) {
		return nil
	}
	if failure, ok := errors.AsType[*store.Error](context.Cause(attempts)); ok {
		return failure
	}
	return interrupted()
}

// writeBatch writes a batch and sets its outcome. It repeats the write while that is safe and attempts
// has not ended. The calls use the context calls.
func (im *importer) writeBatch(attempts, calls context.Context, b *batch) error {
	var retry backoff
	for {
		began := time.Now()
		w := write{Keyspace: im.Keyspace, session: im.sessions[b.shard]}
		err := w.batch(calls, b.rows)
		if err == nil {
			b.outcome = store.OK
			return nil
		}
		if w.changed {
			b.outcome = store.Unclear
		}
		if !im.repeatable(store.AsError(err)) || !retry.wait(attempts, began, im.Timeout) {
			return err
		}
	}
}

// repeatable reports whether a write may be made again after an error.
//
// On cp a group refuses a late attempt once later writes of the client have been applied, and with lww
// it has the earlier stamp. With the other policies, an attempt of unknown outcome would be concurrent
// with the repetition, and both would count.
func (im *importer) repeatable(e *store.Error) bool {
	switch {
	case e.Code == store.NotReplicated:
		return false
	case e.MaybeApplied():
		return im.info.Mode == store.CP || im.info.Policy == store.LWW
	}
	return e.Retryable()
}
