package raftgroup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// lone is a replica of a group of one that is opened and not run.
type lone struct {
	t      *testing.T
	engine *engine.Engine
	ep     *link.Endpoint
	cfg    Config
}

type nobody struct{}

func (nobody) Call(context.Context, string, []byte) ([]byte, error) { return nil, errors.New("alone") }

func newLone(t *testing.T, e *engine.Engine, open raftlog.Factory) *lone {
	t.Helper()
	ep, err := link.NewNetwork(link.NetworkConfig{}).Endpoint("n1")
	if err != nil {
		t.Fatal(err)
	}
	return &lone{t: t, engine: e, ep: ep, cfg: Config{
		Node: "n1", Group: store.GroupID{Keyspace: 7}, Bootstrap: []string{"n1"},
		Engine: e, Mux: NewMux(ep), Peers: nobody{}, OpenLog: open, Lineage: oneLineage{},
		Timing: testTiming, Compaction: Compaction{Threshold: 1024, Trailing: 2048, Bytes: 1 << 20, Interval: time.Minute},
		Events: Events{Logger: hclog.NewNullLogger()},
	}}
}

func (l *lone) open() (*Group, error) {
	l.cfg.Machine = new(list)
	return Open(l.cfg)
}

func (l *lone) close(r *Group) {
	l.t.Helper()
	var err error
	if r != nil {
		err = r.Close()
	}
	if err := errors.Join(err, l.engine.Close(), l.ep.Close()); err != nil {
		l.t.Error(err)
	}
}

// filled opens a replica and gives it a term, a vote and n log entries.
func (l *lone) filled(n int) *Group {
	l.t.Helper()
	r, err := l.open()
	if err != nil {
		l.t.Fatal(err)
	}
	if err := errors.Join(
		r.log.bootstrap(l.cfg.Bootstrap, func() error { return nil }), r.log.SetUint64(raftlog.TermKey, 3), r.log.Set(keyVote, []byte("n1")), r.log.SetUint64(keyVoteTerm, 3),
	); err != nil {
		l.t.Fatal(err)
	}
	for i := range n {
		entry := &raft.Log{Index: uint64(i + 2), Term: 3, Data: fmt.Appendf(nil, "entry %d %s", i+2, strings.Repeat("x", i*7%40))}
		if err := r.log.StoreLog(entry); err != nil {
			l.t.Fatal(err)
		}
	}
	return r
}

var (
	keyVote     = []byte("LastVoteCand")
	keyVoteTerm = []byte("LastVoteTerm")
)

// remembered is all that a replica must not forget, as text.
func remembered(r *Group) (string, error) {
	var b bytes.Buffer
	first, err1 := r.log.FirstIndex()
	last, err2 := r.log.LastIndex()
	term, err3 := r.log.GetUint64(raftlog.TermKey)
	vote, err4 := r.log.Get(keyVote)
	at, err5 := r.log.GetUint64(keyVoteTerm)
	fmt.Fprintln(&b, first, last, term, string(vote), at)
	for i := first; i <= last; i++ {
		var entry raft.Log
		if err := r.log.GetLog(i, &entry); err != nil {
			return "", err
		}
		fmt.Fprintln(&b, entry.Index, entry.Term, entry.Type, string(entry.Data))
	}
	return b.String(), errors.Join(err1, err2, err3, err4, err5)
}

func memory(t *testing.T, fs vfs.FS) *engine.Engine {
	t.Helper()
	e, err := engine.Open(engine.Config{Dir: "/data", FS: fs, MemTable: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestAnotherKindOfLogIsRefused(t *testing.T) {
	kinds := map[string]raftlog.Factory{"engine": raftlog.OpenEngine, "boltdb": raftlog.OpenBolt}
	for was, before := range kinds {
		for is, now := range kinds {
			e, err := engine.Open(engine.Config{Dir: t.TempDir()})
			if err != nil {
				t.Fatal(err)
			}
			l := newLone(t, e, before)
			if err := l.filled(3).Close(); err != nil {
				t.Fatal(err)
			}
			l.cfg.OpenLog = now
			r, err := l.open()
			if e := store.AsError(err); was != is && (err == nil || e.Code != store.Invalid || !strings.Contains(e.Try, was)) {
				t.Errorf("%s opened as %s: %v", was, is, err)
			}
			if was == is && err != nil {
				t.Error(err)
			}
			l.close(r)
		}
	}
}

// The snapshot covers the whole state, and an earlier release has recorded no transaction of the file. So only
// the term shows that a log is missing.
func TestBoltLogThatIsDeletedAfterASnapshotIsMissed(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	l := newLone(t, e, raftlog.OpenBolt)
	r := l.filled(0)
	unrecord := e.Space(l.cfg.Group, 'v').Batch()
	unrecord.DeleteRange(nil, nil)
	if err := errors.Join(r.snapshotAt(2, 3, 2), r.Close(), unrecord.Commit(true), os.Remove(boltPath(e, l.cfg.Group))); err != nil {
		t.Fatal(err)
	}
	if r, err = l.open(); !errors.Is(err, store.Corrupt) || !strings.HasPrefix(err.Error(), "Corrupt: group 7/0") {
		t.Errorf("Open returns %v, want Corrupt", err)
	}
	l.close(r)
}

func TestBoltLogWithoutItsLastVoteIsRefused(t *testing.T) {
	e, err := engine.Open(engine.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	l := newLone(t, e, raftlog.OpenBolt)
	r, path := l.filled(3), boltPath(e, l.cfg.Group)
	earlier, err := os.ReadFile(path)
	if err := errors.Join(err, r.log.Set(keyVote, []byte("n2")), r.Close(), os.WriteFile(path, earlier, 0o600)); err != nil {
		t.Fatal(err)
	}
	if r, err = l.open(); !errors.Is(err, store.Corrupt) || !strings.Contains(err.Error(), "earlier version") {
		t.Errorf("Open returns %v, want Corrupt", err)
	}
	l.close(r)
}

func TestBoltLogSuffersTheFaultsOfTheDisk(t *testing.T) {
	var trouble engine.Trouble
	var pace engine.Pace
	e, err := engine.Open(engine.Config{Dir: t.TempDir(), FS: engine.Slow(engine.Failing(vfs.Default, &trouble), &pace)})
	if err != nil {
		t.Fatal(err)
	}
	l := newLone(t, e, raftlog.OpenBolt)
	r := l.filled(0)
	defer l.close(r)
	pace.Set(time.Nanosecond)
	if err := r.log.Log.StoreLog(&raft.Log{Index: 2, Term: 3}); err != nil || pace.Waited() == 0 {
		t.Errorf("on a slow disk %d syncs waited: %v", pace.Waited(), err)
	}
	trouble.Set(engine.Full)
	defer trouble.Set("")
	for _, err := range []error{r.log.Log.StoreLog(&raft.Log{Index: 3, Term: 3}), r.log.Log.SetUint64(raftlog.TermKey, 4)} {
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("a write to a full disk returns %v", err)
		}
	}
}

// Every byte of the file in turn, as far as time allows: the replica must not open, or
// remember all it promised.
func TestFlippedByteInABoltLogIsFoundOrHarmless(t *testing.T) {
	linktest.Large(t)
	dir := t.TempDir()
	e, err := engine.Open(engine.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	l := newLone(t, e, raftlog.OpenBolt)
	defer l.close(nil)
	r := l.filled(40)
	want, err := remembered(r)
	if err := errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	sound, err := os.ReadFile(boltPath(e, l.cfg.Group))
	if err != nil {
		t.Fatal(err)
	}
	found, harmless := 0, 0
	for at := 0; at < len(sound); at++ {
		if head := at % os.Getpagesize(); head >= 16 && at%stride(211) != 0 {
			continue // every byte of what a page says of itself, and some of all others
		}
		bad := bytes.Clone(sound)
		bad[at] ^= 0x10
		l.cfg.Group.Keyspace++
		if err := os.WriteFile(boltPath(e, l.cfg.Group), bad, 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := l.open()
		if err != nil {
			found++
			if !errors.Is(err, store.Corrupt) && !errors.Is(err, engine.ErrCorrupt) {
				t.Errorf("byte %d: not called corrupt: %v", at, err)
			}
			if strings.Contains(err.Error(), "freepages") {
				t.Errorf("byte %d: it was left to bbolt, which goes on in bad pages beside its own panic: %v", at, err)
			}
			continue
		}
		got, err := remembered(r)
		switch {
		case errors.Is(err, engine.ErrCorrupt):
			found++
		case err != nil || got != want:
			t.Errorf("byte %d: %v, forgot:\n%.80s\nwant\n%.80s", at, err, got, want)
		default:
			harmless++
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%d found, %d harmless", found, harmless)
	if found == 0 {
		t.Error("no flip was found")
	}
}

// copyTo copies a folder of a file system in memory.
func copyTo(t *testing.T, from, to vfs.FS, dir string) (files []string) {
	t.Helper()
	if err := to.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	names, err := from.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		if info, err := from.Stat(path); err != nil {
			t.Fatal(err)
		} else if info.IsDir() {
			files = append(files, copyTo(t, from, to, path)...)
			continue
		}
		put(t, to, path, content(t, from, path))
		files = append(files, path)
	}
	return files
}

func content(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return b
}

func put(t *testing.T, fs vfs.FS, path string, b []byte) {
	t.Helper()
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err = f.Write(bytes.Clone(b)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

// In the last block of its WAL Pebble cannot tell a flipped byte from a write that was
// torn: there only, the entries from the flip on may be gone. (So it is in the whole of
// the first WAL of a new database, which has no marks of what was synced.)
func TestFlippedByteInTheEnginesLogIsFoundOrHarmless(t *testing.T) {
	linktest.Large(t)
	const walBlock = 32 << 10
	wal := vfs.NewMem()
	if err := memory(t, wal).Close(); err != nil {
		t.Fatal(err)
	}
	l := newLone(t, memory(t, wal), raftlog.OpenEngine)
	r := l.filled(1500)
	want, err := remembered(r)
	if err != nil {
		t.Fatal(err)
	}
	l.close(r)
	tables := vfs.NewMem() // after one more start the entries are in a table
	copyTo(t, wal, tables, "/data")
	if got, err := reopened(t, tables); err != nil || got != want {
		t.Fatalf("%v", err)
	}
	for name, disk := range map[string]vfs.FS{"wal": wal, "tables": tables} {
		found, harmless := 0, 0
		for _, path := range copyTo(t, disk, vfs.NewMem(), "/data") {
			sound := content(t, disk, path)
			for at := 0; at < len(sound); at += stride(1 + len(sound)/20) {
				fs := vfs.NewMem()
				copyTo(t, disk, fs, "/data")
				bad := bytes.Clone(sound)
				bad[at] ^= 0x10
				put(t, fs, path, bad)
				switch got, err := reopened(t, fs); {
				case err != nil:
					found++
				case got == want:
					harmless++
				case !strings.HasSuffix(path, ".log") || at/walBlock < len(sound)/walBlock:
					t.Errorf("%s, byte %d of %d: forgot silently:\n%.60s", path, at, len(sound), got)
				}
			}
		}
		t.Logf("%s: %d found, %d harmless", name, found, harmless)
		if found == 0 {
			t.Errorf("%s: no flip was found", name)
		}
	}
}

// reopened is what a replica remembers on the disk, or why it does not open.
func reopened(t *testing.T, fs vfs.FS) (string, error) {
	t.Helper()
	e, err := engine.Open(engine.Config{Dir: "/data", FS: fs, MemTable: 256 << 10})
	if err != nil {
		return "", err
	}
	l := newLone(t, e, raftlog.OpenEngine)
	r, err := l.open()
	defer l.close(r)
	if err != nil {
		return "", err
	}
	return remembered(r)
}

func TestTermBelowTheLogsLastIsRefused(t *testing.T) {
	l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
	r := l.filled(3)
	defer l.close(r)
	if err := r.log.SetUint64(raftlog.TermKey, 2); err != nil {
		t.Fatal(err)
	}
	if _, err := l.open(); !errors.Is(err, store.Corrupt) {
		t.Errorf("the log ends in term 3, the term is 2: %v", err)
	}
}

func TestHoleInTheLogIsRefused(t *testing.T) {
	l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
	r := l.filled(3)
	defer l.close(r)
	if err := r.log.StoreLog(&raft.Log{Index: 9, Term: 3}); err != nil {
		t.Fatal(err)
	}
	if _, err := l.open(); !errors.Is(err, store.Corrupt) {
		t.Errorf("entries 5 to 8 are missing: %v", err)
	}
}

// A crash between the installation of a snapshot and the emptying of the log.
func TestLogThatEndsBeforeTheSnapshotIsEmptied(t *testing.T) {
	l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
	r := l.filled(3)
	defer l.close(r)
	if err := r.snapshotAt(20, 3, 7); err != nil {
		t.Fatal(err)
	}
	again, err := l.open()
	if err != nil {
		t.Fatal(err)
	}
	if last, err := again.log.LastIndex(); err != nil || last != 0 {
		t.Errorf("the log still ends at %d, %v", last, err)
	}
	if got := again.log.confs.latest(); got.index != 7 || len(got.servers) != 1 {
		t.Errorf("the configuration is %+v", got)
	}
}

// stride is how far apart the flipped bytes are; -short, as with the race detector in
// CI, flips a tenth of them.
func stride(n int) int {
	if testing.Short() {
		return 10 * n
	}
	return n
}

func boltPath(e *engine.Engine, group store.GroupID) string {
	return e.Path(fmt.Sprintf("raft-%d-%d.db", group.Keyspace, group.Shard))
}

// snapshotAt stores the snapshot of an empty list, in a group of one since the entry confIndex.
func (g *Group) snapshotAt(index, term, confIndex uint64) error {
	out, err := g.log.snaps.Create(1, index, term, raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}}, confIndex, nil)
	if err != nil {
		return err
	}
	return errors.Join(listState{}.Write(out, index, term), g.cfg.Engine.Sync(), out.Close())
}

func TestConfigurationsFollowTheLog(t *testing.T) {
	var c configurations
	entry := func(index uint64, names ...raft.ServerID) *raft.Log {
		var conf raft.Configuration
		for _, n := range names {
			conf.Servers = append(conf.Servers, raft.Server{ID: n, Address: raft.ServerAddress(n)})
		}
		return &raft.Log{Index: index, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(conf)}
	}
	want := func(index uint64, members int) {
		t.Helper()
		if got := c.latest(); got.index != index || len(got.servers) != members {
			t.Errorf("%d members since entry %d, want %d since %d", len(got.servers), got.index, members, index)
		}
	}
	want(0, 0)
	c.stored([]*raft.Log{entry(1, "a"), {Index: 2, Type: raft.LogCommand}, entry(3, "a", "b")})
	want(3, 2)
	for index, since := range map[uint64]uint64{1: 1, 2: 1, 3: 3, 4: 3} {
		if got, known := c.at(index); !known || got.index != since {
			t.Errorf("at entry %d the members are those of entry %d, want %d; known: %v", index, got.index, since, known)
		}
	}
	c.cut(3) // a tail that another leader's log replaces
	want(1, 1)
	c.snapshot(&raft.SnapshotMeta{ConfigurationIndex: 9, Configuration: raft.Configuration{Servers: make([]raft.Server, 4)}})
	want(9, 4)
	c.cut(1)
	want(9, 4)
	c.stored([]*raft.Log{entry(12, "a", "b", "c")})
	want(12, 3)
	c.snapshot(&raft.SnapshotMeta{ConfigurationIndex: 5})
	want(12, 3)
	if got, known := c.at(8); known {
		t.Errorf("before the snapshot's members there are %+v", got)
	}
	for i := range uint64(keptConfigurations) {
		c.stored([]*raft.Log{entry(20+i, "a")})
	}
	if got, known := c.at(12); known {
		t.Errorf("forgotten members are replaced by %+v", got)
	}
}
