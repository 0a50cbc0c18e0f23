package kvstate

import (
	"cmp"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/internal/keycopy"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// importKeys applies OP_IMPORT, which must be the only command of the transaction. The history of changes begins after it.
func (t *tx) importKeys(c *logpb.Command) *logpb.Answer {
	meta := t.s.meta
	switch number := c.Import.GetNumber(); {
	case number <= meta.Imports:
		return &logpb.Answer{Revision: meta.Revision}
	case number > meta.Imports+1:
		return &logpb.Answer{Code: string(keycopy.ErrGap.Code), Msg: keycopy.ErrGap.Msg}
	}
	ttls := 0
	for _, k := range c.Import.Keys {
		if k.TtlMs > 0 {
			ttls++
		}
	}
	if refused := t.tooManyLeases(ttls); refused != nil {
		return refused
	}
	w := t.newWriter(c, ttls)
	for _, k := range c.Import.Keys {
		if len(k.Values) == 0 {
			t.remove(k.Key, w.revision, false)
			continue
		}
		w.write(&logpb.Step{Op: logpb.Command_OP_PUT, Key: k.Key, TtlMs: k.TtlMs}, t.recordMeta(k.Key), value{bytes: k.Values[0].Value})
		rec := &t.records[k.Key].record
		rec.CreateRevision, rec.ModifyRevision = cmp.Or(k.CreateRevision, w.revision), cmp.Or(k.ModifyRevision, w.revision)
		rec.Version = cmp.Or(k.Version, 1)
	}
	t.dropEmpty()
	t.changes, meta.History, meta.Imports = nil, w.revision+1, c.Import.Number
	return &logpb.Answer{Revision: w.revision}
}

// HeldLeases returns the number of leases that have keys and are more than the TTL of one key.
func (m *Machine) HeldLeases() (n uint64) {
	m.writing <- struct{}{}
	defer func() { <-m.writing }()
	for _, l := range m.state.leases {
		if l.Keys > 1 || l.Keys == 1 && (!l.Own || l.Renewals > 0) {
			n++
		}
	}
	return n
}

// Export implements keycopy.Replica.
func (m *Machine) Export(convert bool, read func(keycopy.View) error) error {
	if err := m.Enter(); err != nil {
		return err
	}
	defer m.Leave()
	v, err := m.Latest()
	if err != nil {
		return err
	}
	defer v.Close()
	return read(exportView{v, m.Expiry(), convert})
}

// exportView is a keycopy.View whose positions are revisions.
type exportView struct {
	view    *View
	expiry  *Expiry
	convert bool
}

func (e exportView) Position() (string, uint64) {
	return strconv.FormatUint(e.view.Epoch, 10), e.view.Revision
}

func (e exportView) Changes(after uint64, yield func(uint64, *scan.Range, ...string) bool) error {
	switch {
	case after+1 < e.view.History:
		return keycopy.ErrGap
	case after > e.view.Revision:
		return &store.Error{Code: store.Unavailable, Msg: "this replica is applying its log after a restart"}
	}
	for c, err := range e.view.ChangesFrom(after + 1) {
		if err != nil {
			return err
		}
		var cleared *scan.Range
		keys := make([]string, len(c.Events))
		for i, event := range c.Events {
			keys[i] = event.Key
			if event.Prefix {
				cleared, err = e.clearedAt(c.Revision, event.Key)
			}
		}
		if err != nil || !yield(c.Revision, cleared, keys...) {
			return err
		}
	}
	return nil
}

// clearedAt returns the range of a prefix delete. It ends at the first older key, because a delete stops at its budget.
func (e exportView) clearedAt(revision uint64, prefix string) (*scan.Range, error) {
	keys := scan.RangeOf(store.Query{Prefix: prefix})
	return &keys, exportView{view: e.view, expiry: e.expiry}.Keys(keys, func(k *logpb.KeyCopy) bool {
		if k.ModifyRevision < revision {
			keys.To = k.Key
		}
		return keys.To != k.Key
	})
}

func (e exportView) Keys(keys scan.Range, yield func(*logpb.KeyCopy) bool) (failed error) {
	for key, row := range e.view.ExpandAll(rows{keys, e.view, keyRecord}.all(&failed), &failed) {
		rec, err := decodeRecord(row)
		if err != nil {
			return err
		}
		k := &logpb.KeyCopy{Key: string(key), Values: []*logpb.Sibling{{Value: rec.Value}}}
		if !e.convert {
			k.CreateRevision, k.ModifyRevision, k.Version = rec.CreateRevision, rec.ModifyRevision, rec.Version
		}
		if rec.Lease != 0 {
			left, err := e.expiry.remainingIn(e.view, rec.Lease, e.expiry.Lookup)
			if err != nil {
				return err
			}
			k.TtlMs = (left + time.Millisecond - 1).Milliseconds()
		}
		if !yield(k) {
			break
		}
	}
	return failed
}
