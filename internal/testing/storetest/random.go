package storetest

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

var randomTests = []contractTest{
	{name: "any sequence of calls is answered as the model answers it", check: func(g *group) {
		model := &group{T: g.T, cfg: g.cfg, replicas: []contract.Replica{NewModel(g.cfg.Mode, g.cfg.Policy)}}
		cases := 0
		rapid.Check(hideDeadline{g.T}, func(t *rapid.T) {
			cases++ // all cases use one group, each with its own keys
			d := &comparison{
				T: t, group: g, model: model, prefix: fmt.Sprintf("case%d/", cases),
				revisions: map[uint64]uint64{0: 0}, contexts: map[string][]entryPair{},
			}
			d.run()
		})
	}},
}

// hideDeadline hides the *testing.T from rapid, which would ask it for its deadline. In a synctest
// bubble there is none.
type hideDeadline struct{ testing.TB }

// comparison sends the same calls to the group and to the model, and compares the answers.
// Revisions, contexts and the IDs of sessions and leases may differ, so it records which of them
// correspond.
type comparison struct {
	*rapid.T
	group, model *group
	prefix       string

	revisions map[uint64]uint64      // from the model's to the group's; also the IDs of leases
	last      uint64                 // the group's last revision
	contexts  map[string][]entryPair // by key: the contexts that both returned
	sessions  numberPair
	leases    []numberPair // some may have expired
	number    uint64
	sent      []commandPair // commands with a request number
}

type entryPair struct{ group, model store.Entry }

type numberPair struct{ group, model uint64 }

type commandPair struct{ group, model store.Command }

func (d *comparison) run() {
	actions := map[string]func(*rapid.T){
		"get":  func(*rapid.T) { d.get(d.key()) },
		"scan": func(*rapid.T) { d.scan() },
	}
	if d.group.cfg.Mode == store.AP {
		actions["write"] = func(*rapid.T) { d.writeAP() }
		d.Repeat(actions)
		return
	}
	d.openSession()
	theirs := d.group.watch(d.group.home, store.WatchQuery{Prefix: d.prefix, From: d.sessions.group})
	ours := d.model.watch(0, store.WatchQuery{Prefix: d.prefix, From: d.sessions.model})
	defer theirs.Close()
	for name, send := range map[string]func() commandPair{
		"write": d.plain, "increment": d.increment, "txn": d.txn, "grant": d.grant, "put with lease": d.leased, "end or keep lease": d.renewal,
		"delete prefix": d.deletePrefix, "TTL": d.ttlWrite,
	} {
		actions[name] = func(*rapid.T) { d.write(d.withRequest(send()), true) }
	}
	actions["repeat"] = func(*rapid.T) { d.repeat() }
	actions["list leases"] = func(*rapid.T) { d.list() }
	if d.group.cfg.In != nil { // in virtual time
		actions["wait"] = func(*rapid.T) { d.wait() }
	}
	d.Repeat(actions)
	d.sameChanges(theirs, ours)
	d.clean()
}

func (d *comparison) key() string {
	return d.prefix + rapid.SampledFrom([]string{"a", "b", "bb", "c"}).Draw(d.T, "key")
}

// value draws a value. Many are numbers, which can be incremented.
func (d *comparison) value() []byte {
	return []byte(rapid.SampledFrom([]string{"1", "2", "-3", "9223372036854775807", "", "x"}).Draw(d.T, "value"))
}

func (d *comparison) command() store.Command {
	c := store.Command{Op: store.Put, Key: d.key()}
	if rapid.IntRange(0, 3).Draw(d.T, "delete if 0") == 0 {
		c.Op = store.Delete
	} else {
		c.Value = d.value()
	}
	return c
}

func (d *comparison) openSession() {
	got, err1 := d.group.write(store.Command{Op: store.OpenSession})
	want, err2 := d.model.write(store.Command{Op: store.OpenSession})
	if err1 != nil || err2 != nil {
		d.Fatalf("open session: %v; model: %v", err1, err2)
	}
	d.sessions = numberPair{group: got.Revision, model: want.Revision}
}

// withRequest gives some commands a request number, so that they can be repeated.
func (d *comparison) withRequest(both commandPair) commandPair {
	if rapid.Bool().Draw(d.T, "named") {
		d.number++
		both.model.Request = request(d.sessions.model, d.number)
		both.group.Request = request(d.sessions.group, d.number)
		d.sent = append(d.sent, both)
	}
	return both
}

func (d *comparison) repeat() {
	if len(d.sent) == 0 {
		d.Skip("nothing was sent")
	}
	both := rapid.SampledFrom(d.sent).Draw(d.T, "repeated")
	d.write(commandPair{repeated(both.group), repeated(both.model)}, both.group.OnlyReads()) // that reads again
}

func (d *comparison) writeAP() {
	c := d.command()
	both := commandPair{c, c}
	known := d.contexts[c.Key]
	which := rapid.IntRange(-2, len(known)-1).Draw(d.T, "context")
	switch {
	case which >= 0:
		both.group.Context, both.model.Context = known[which].group, known[which].model
	case d.group.cfg.Policy == store.LWW:
		// without a context, a write replaces all values of the replica
	case c.Op == store.Delete:
		d.Skip("a delete on a siblings keyspace says what it deletes")
	case which == -1:
		both.group.Blind, both.model.Blind = true, true
	}
	d.write(both, true)
}

func (d *comparison) get(key string) {
	got, want := d.read(store.Query{Key: key, Level: d.group.latestLevel(), Siblings: d.group.cfg.Mode == store.AP})
	d.sameItems(got.Items, want.Items)
	if d.group.cfg.Mode == store.AP {
		d.contexts[key] = append(d.contexts[key], entryPair{got.Context, want.Context})
	}
}

// scan draws a scan with options that the mode supports. On cp all pages show the same view, so it
// may write between two pages.
func (d *comparison) scan() {
	q := store.Query{
		Key: d.key(), Prefix: d.prefix + rapid.SampledFrom([]string{"", "b"}).Draw(d.T, "prefix"),
		Limit: rapid.IntRange(1, 5).Draw(d.T, "limit"), Level: d.group.latestLevel(),
		KeysOnly: rapid.Bool().Draw(d.T, "keys only"),
	}
	if rapid.Bool().Draw(d.T, "to an end") {
		q.To = d.key()
	}
	if d.group.cfg.Mode == store.CP {
		q.Reverse = rapid.Bool().Draw(d.T, "reverse")
		q.Count = rapid.IntRange(0, 4).Draw(d.T, "count if 0") == 0
		q.Level = rapid.SampledFrom([]store.Level{store.Strong, store.Quorum}).Draw(d.T, "level")
	}
	for page, other, pages := "", "", 0; ; pages++ {
		if pages > 100 {
			d.Fatalf("scan %+v: no end after %d pages", q, pages)
		}
		got, want := d.readBoth(q, page, other)
		d.sameItems(got.Items, want.Items)
		if (got.Next == "") != (want.Next == "") || got.Count != want.Count {
			d.Fatalf("scan %+v: counts %d and goes on %v, the model %d and %v", q, got.Count, got.Next != "", want.Count, want.Next != "")
		}
		if page, other = got.Next, want.Next; page == "" {
			return
		}
		if d.group.cfg.Mode == store.CP && rapid.Bool().Draw(d.T, "write between the pages") {
			d.write(d.plain(), true)
		}
	}
}

func (d *comparison) read(q store.Query) (got, want store.Page) { return d.readBoth(q, "", "") }

// readBoth reads the given page from the group and the other one from the model.
func (d *comparison) readBoth(q store.Query, page, other string) (got, want store.Page) {
	q.Page = page
	got, err1 := d.group.readAt(d.group.home, q)
	q.Page = other
	want, err2 := d.model.readAt(0, q)
	if err1 != nil || err2 != nil {
		d.Fatalf("read %+v: %v; model: %v", q, err1, err2)
	}
	if d.group.cfg.Mode == store.CP && page == "" && got.Revision < d.last {
		d.Fatalf("read %+v: the group is at %d, it was at %d", q, got.Revision, d.last)
	}
	return got, want
}

// wait waits until the leases with shortLease have expired.
func (d *comparison) wait() { d.group.sleep(5 * shortLease / 2) }

// The short leases expire only in wait, and the long ones never during a test.
const (
	shortLease = 2 * time.Second
	longLease  = 365 * 24 * time.Hour
)
