package recording

import (
	"errors"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// Version is a value of a key, with the revision (cp) or the dot (ap) of its write.
type Version struct {
	Revision uint64
	Dot      string
	Stamp    uint64
	Field    string
	Value    string // see preview
}

// Read is a successful read of one group.
type Read struct {
	Keys     scan.Range // the read shows the state of all these keys of its group
	Items    map[string][]Version
	KeysOnly bool
	Revision uint64 // cp: of the group, or 0 if it is unknown
	Context  string
	Proof    store.Proof
	Rejected bool // the read has failed, and only Keys is set
}

// Write is a command.
type Write struct {
	Outcome  store.Outcome
	Changes  []Change // that it has made or, if its outcome is unknown, may have made
	Replaces string   // the context of the command
	Blind    bool
	Revision uint64
	Context  string // of the result
	Proof    store.Proof
}

// Change is a put, a delete or an increment of one key.
type Change struct {
	Op         store.Op
	Key, Field string
	Value      string // see preview; of an increment the sum, if the outcome is known
}

// preview returns the beginning of a value. Versions identify writes, so the log needs no more.
func preview(value []byte) string {
	return strings.ToValidUTF8(string(value[:min(len(value), 16)]), "?")
}

func onlyKey(key string) scan.Range { return scan.Range{From: key, To: key + "\x00"} }

// Read records a page, which on ap must have siblings. A later page of a scan extends the read of the first one,
// whose view it shows.
func (c *Call) Read(q store.Query, page store.Page) {
	l := c.log
	l.update(func(Moment) {
		l.contents.Bound = max(l.contents.Bound, q.Bound)
		r := l.scans[q.Page]
		switch {
		case q.Count || q.Leases:
			l.contents.Skipped[c.Keyspace] = "Count or Leases"
			return
		case q.Page == "":
			r = &Read{Items: map[string][]Version{}, KeysOnly: q.KeysOnly, Revision: page.Revision, Context: string(page.Context), Proof: page.Proof}
			r.Keys = onlyKey(q.Key) // a scan replaces it
			c.Reads = append(c.Reads, r)
		case r == nil:
			l.contents.Skipped[c.Keyspace] = "a scan whose first page was not recorded"
			return
		}
		for _, item := range page.Items {
			r.Items[item.Key] = versionsOf(item)
			l.size += len(r.Items[item.Key])
		}
		if q.Scan() {
			r.extend(q, page)
		}
		if page.Next != "" {
			l.scans[page.Next] = r
		}
	})
}

// Reject records a read that has failed, if it has a staleness bound. A replica keeps a bound by rejecting reads.
func (c *Call) Reject(q store.Query) {
	if q.Bound == 0 {
		return
	}
	c.log.update(func(Moment) {
		r := &Read{Keys: onlyKey(q.Key), Rejected: true}
		if q.Scan() {
			r.Keys = scan.RangeOf(q)
		}
		c.Reads = append(c.Reads, r)
		c.log.contents.Bound = max(c.log.contents.Bound, q.Bound)
	})
}

// extend sets Keys to the range that a scan has passed with this page.
func (r *Read) extend(q store.Query, page store.Page) {
	keys, n := scan.RangeOf(q), len(page.Items)
	switch {
	case page.Next == "" && !(q.LastPage && n >= q.Limit):
	case n == 0 && q.Page != "":
		return
	case n == 0:
		keys = onlyKey("") // no key is empty
	case q.Reverse:
		keys.From = page.Items[n-1].Key
	default:
		keys.To = onlyKey(page.Items[n-1].Key).To
	}
	r.Keys = keys
}

func versionsOf(item store.Item) (versions []Version) {
	for _, s := range item.Siblings {
		versions = append(versions, Version{Dot: s.Dot, Stamp: s.Stamp, Field: s.Field, Value: preview(s.Value)})
	}
	if versions == nil {
		versions = []Version{{Revision: item.Revision}}
		if len(item.Values) > 0 {
			versions[0].Value = preview(item.Values[0])
		}
	}
	return versions
}

// Write records a command before it is sent. Its outcome is unknown until the caller calls done. The Conflict of a
// fenced command does not count as a read, because it may be that of the fence.
func (c *Call) Write(cmd store.Command, fenced bool) (done func(store.Result, error)) {
	w := &Write{Outcome: store.Unclear, Replaces: string(cmd.Context), Blind: cmd.Blind}
	steps := []store.Step{{Op: cmd.Op, Key: cmd.Key, Value: cmd.Value, Lease: cmd.Lease, TTL: cmd.TTL}}
	switch {
	case cmd.Op == store.Transact:
		steps = slices.Concat(cmd.Txn.Then, cmd.Txn.Else)
	case contract.Has(cmd.Op, contract.OpChangesRange):
		c.log.Untrack(c.Keyspace, cmd.Prefix, "DeletePrefix")
	}
	c.log.update(func(now Moment) {
		for _, s := range steps {
			switch {
			case contract.Has(s.Op, contract.OpChangesValue):
				w.Changes = append(w.Changes, Change{s.Op, s.Key, cmd.Field, preview(s.Value)})
				if s.TTL != 0 || s.Lease != 0 {
					c.log.untrack(Untracked{c.Keyspace, s.Key, false, now.Time + s.TTL, "its TTL or lease may have expired"})
				}
			case contract.Has(s.Op, contract.OpIsStep|contract.OpNeedsWrite): // the value stays, with a new revision
				c.log.untrack(Untracked{c.Keyspace, s.Key, false, now.Time, "a change of its TTL"})
			}
		}
		c.Writes = append(c.Writes, w)
		c.log.size += len(steps)
	})
	return func(r store.Result, err error) {
		c.log.update(func(Moment) {
			w.Outcome, w.Revision, w.Context, w.Proof = store.OutcomeOf(err), r.Revision, string(r.Context), r.Proof
			switch {
			case err == nil && cmd.Op == store.Transact:
				w.Changes = c.replay(cmd.Txn, r)
			case err == nil && cmd.Op == store.Increment:
				w.Changes[0].Value = preview(r.Value)
			case errors.Is(err, store.Conflict) && cmd.If.Kind != store.Always && !fenced && r.Entry != nil:
				c.addGet(cmd.Key, store.StepResult{Found: r.Found, Value: r.Value, Revision: r.Revision}, r.Proof)
			}
		})
	}
}

// replay records what a transaction has read before it changed a key, and returns its last change of each key.
func (c *Call) replay(txn *store.Txn, r store.Result) (changes []Change) {
	steps := txn.Else
	if r.Held {
		steps = txn.Then
	}
	for i, s := range steps[:min(len(steps), len(r.Steps))] {
		sameKey := func(earlier Change) bool { return earlier.Key == s.Key }
		if s.Op == store.Increment {
			s.Value = r.Steps[i].Value
		}
		if contract.Has(s.Op, contract.OpChangesValue) {
			changes = append(slices.DeleteFunc(changes, sameKey), Change{Op: s.Op, Key: s.Key, Value: preview(s.Value)})
		} else if s.Op == store.Get && !slices.ContainsFunc(changes, sameKey) {
			c.addGet(s.Key, r.Steps[i], r.Proof)
		}
	}
	return changes
}

// addGet records a value that a cp write has returned.
func (c *Call) addGet(key string, got store.StepResult, proof store.Proof) {
	r := &Read{Keys: onlyKey(key), Proof: proof}
	if got.Found {
		r.Items = map[string][]Version{key: {{Revision: got.Revision, Value: preview(got.Value)}}}
	}
	c.Reads = append(c.Reads, r)
}
