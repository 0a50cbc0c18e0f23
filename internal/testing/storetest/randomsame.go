package storetest

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// write sends c to both and compares the answers. first is set unless c repeats an earlier request.
func (d *comparison) write(c commandPair, first bool) {
	got, err1 := d.group.write(c.group)
	want, err2 := d.model.write(c.model)
	if code(err1) != code(err2) {
		d.Fatalf("%+v: %v; model: %v", c.group, err1, err2)
	}
	if err1 != nil && code(err1) != store.Conflict {
		return // the error is the whole answer
	}
	if c.group.Key != "" && got.Found != want.Found || !bytes.Equal(got.Value, want.Value) {
		d.Fatalf("%+v: %+v; model: %+v", c.group, got, want)
	}
	if d.group.cfg.Mode == store.AP {
		if err1 == nil {
			d.contexts[c.group.Key] = append(d.contexts[c.group.Key], entryPair{got.Context, want.Context})
		}
		return
	}
	if err1 != nil && !want.Found || c.group.Op == store.KeepAlive {
		return // the revision is that of the group, which may not be recorded
	}
	if err1 == nil && first {
		d.recordRevision(c, got, want)
	}
	d.sameResult(c, got, want)
}

// recordRevision records the revision and the lease of a new write.
func (d *comparison) recordRevision(c commandPair, got, want store.Result) {
	if got.Revision <= d.last {
		d.Fatalf("%+v has revision %d, an earlier write had %d", c.group, got.Revision, d.last)
	}
	d.last = got.Revision
	d.revisions[want.Revision] = got.Revision
	if c.group.Op == store.Transact {
		for back := range revisionsTaken(branchOf(c.group.Txn, want.Held)) {
			d.revisions[want.Revision-back] = got.Revision - back
		}
	}
	if want.Lease != 0 { // later writes may also use the lease of a TTL
		d.leases = append(d.leases, numberPair{group: got.Lease, model: want.Lease})
	}
}

func (d *comparison) sameResult(c commandPair, got, want store.Result) {
	d.sameRevision(got.Revision, want.Revision)
	d.sameRevision(got.Replaced, want.Replaced)
	d.sameRevision(got.Lease, want.Lease)
	if got.TTL != want.TTL || got.Held != want.Held || got.Deleted != want.Deleted || got.More != want.More || len(got.Steps) != len(want.Steps) {
		d.Fatalf("%+v: %+v; model: %+v", c.group, got, want)
	}
	for n, s := range got.Steps {
		if w := want.Steps[n]; s.Found != w.Found || !bytes.Equal(s.Value, w.Value) || (s.Remaining > 0) != (w.Remaining > 0) {
			d.Fatalf("%+v: step %d: %+v; model: %+v", c.group.Txn, n, s, want.Steps[n])
		}
		d.sameRevision(s.Revision, want.Steps[n].Revision)
		d.sameRevision(s.Replaced, want.Steps[n].Replaced)
	}
}

func (d *comparison) sameRevision(got, want uint64) {
	if known, ok := d.revisions[want]; d.group.cfg.Mode == store.CP && (!ok || got != known) {
		d.Fatalf("revision %d where the model has %d, which is %d here", got, want, known)
	}
}

func (d *comparison) sameItems(got, want []store.Item) {
	if len(got) != len(want) {
		d.Fatalf("%d items: %+v; model: %+v", len(got), got, want)
	}
	for n, item := range got {
		same := item.Key == want[n].Key && slices.EqualFunc(item.Values, want[n].Values, bytes.Equal) && item.Version == want[n].Version &&
			len(item.Remaining) == len(want[n].Remaining) &&
			slices.EqualFunc(item.Siblings, want[n].Siblings, func(a, b store.Sibling) bool { return bytes.Equal(a.Value, b.Value) })
		if !same {
			d.Fatalf("item %+v; model: %+v", item, want[n])
		}
		d.sameRevision(item.Revision, want[n].Revision)
		d.sameRevision(item.Created, want[n].Created)
		d.sameRevision(item.Lease, want[n].Lease)
	}
}

// sameChanges compares the changes that two watches returned, up to a last write. Leases that
// expire at the same time may end in any order, so their events are compared as a set.
func (d *comparison) sameChanges(theirs, ours *watcher) {
	mark := store.Command{Op: store.Put, Key: d.prefix + "mark"}
	d.write(commandPair{mark, mark}, true)
	got, ended := d.changesToMark(theirs)
	want, shouldEnd := d.changesToMark(ours)
	if !slices.EqualFunc(ended, shouldEnd, func(a, b store.Event) bool { return a.Key == b.Key && a.Replaced == d.revisions[b.Replaced] }) {
		d.Fatalf("expired: %+v; model: %+v", ended, shouldEnd)
	}
	for revision, events := range want {
		if !slices.EqualFunc(got[d.revisions[revision]], events, func(a, b store.Event) bool {
			b.Replaced, b.Lease = d.revisions[b.Replaced], d.revisions[b.Lease]
			return sameEvent(a, b)
		}) {
			d.Fatalf("at %d: %+v; model: %+v", d.revisions[revision], got[d.revisions[revision]], events)
		}
	}
	if len(got) != len(want) {
		d.Fatalf("the watch saw %d changes: %+v; model: %d: %+v", len(got), got, len(want), want)
	}
}

// changesToMark returns the events of a watch up to the last write, by revision. expired has the
// events of expired keys, sorted by key and replaced revision.
func (d *comparison) changesToMark(w *watcher) (byRevision map[uint64][]store.Event, expired []store.Event) {
	var changes []contract.Change
	for marked := false; !marked; {
		c := w.next()
		marked = slices.ContainsFunc(c.Events, func(e store.Event) bool { return e.Key == d.prefix+"mark" })
		changes = append(changes, c)
	}
	byRevision = netEvents(changes)
	for revision, events := range byRevision {
		if events[0].Expired {
			expired = append(expired, events...)
			delete(byRevision, revision)
		}
	}
	slices.SortFunc(expired, func(a, b store.Event) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Replaced, b.Replaced))
	})
	return byRevision, expired
}

// code returns the code of an error, or "" for nil.
func code(err error) store.Code {
	if e := store.AsError(err); e != nil {
		return e.Code
	}
	return ""
}
