package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

const damagedRows = 2500

// crashed is the disk of an engine that was killed with its rows in tables and in the log.
func crashed(t *testing.T) *vfs.MemFS {
	t.Helper()
	disk := vfs.NewCrashableMem()
	e := withRows(t, disk)
	after := disk.CrashClone(vfs.CrashCloneCfg{})
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	return after
}

func rowOf(i int) []byte { return []byte(strings.Repeat(fmt.Sprint(i, " "), 40)) }

// readAll reads every row, and says that one is not what was written, or is missing.
func readAll(t *testing.T, disk vfs.FS) error {
	t.Helper()
	e, err := Open(Config{Dir: "data", FS: disk, MemTable: 256 << 10})
	if err != nil {
		return err
	}
	return errors.Join(readRows(t, e), e.Close())
}

func readRows(t *testing.T, e *Engine) error {
	t.Helper()
	v := e.Space(store.GroupID{Keyspace: 7}, 1).View()
	defer v.Close()
	for i := range damagedRows {
		switch got, ok, err := v.Get(fmt.Appendf(nil, "%05d", i)); {
		case err != nil:
			return err
		case !ok || string(got) != string(rowOf(i)):
			t.Errorf("row %d reads as %.20q", i, got)
		}
	}
	return nil
}

// Flipped bits are found by whoever reads everything, and never read as rows.
func TestRotIsFoundAndNeverServed(t *testing.T) {
	disk, kinds := crashed(t), map[string]bool{}
	for seed := range uint64(30) {
		copied := disk.CrashClone(vfs.CrashCloneCfg{})
		where, err := Rot(rand.New(rand.NewPCG(seed, 0)))(copied, "data")
		if err != nil {
			t.Fatal(err)
		}
		kinds[where[strings.LastIndex(where, " "):]] = true
		if err := readAll(t, copied); !errors.Is(err, store.Corrupt) && !errors.Is(err, ErrCorrupt) {
			t.Errorf("seed %d, %s: reading it all ends with %v", seed, where, err)
		}
	}
	if len(kinds) != 3 {
		t.Errorf("damaged were only %v", kinds)
	}
}

// A table may begin with a log or a history that is never read again, so the damage must reach its last rows.
func TestRotReachesTheEndOfATable(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cfg, group := Config{Dir: "data", FS: vfs.NewMem()}, store.GroupID{Keyspace: 7}
	e, err := Open(cfg)
	check(err)
	for kind, rows := range []int{1000, 1} {
		b := e.Space(group, byte(kind)).Batch()
		for i := range rows {
			b.Set(fmt.Appendf(nil, "%05d", i), rowOf(i))
		}
		check(b.Commit(true))
	}
	check(errors.Join(e.db.Flush(), e.Close()))

	targets, err := targetsIn(cfg.FS, "data/pebble", rand.New(rand.NewPCG(1, 0)))
	check(err)
	i := slices.IndexFunc(targets, func(t target) bool { return t.name == "bits of a table" })
	for path, places := range targets[i].places {
		check(flip(cfg.FS, path, places...))
	}
	if e, err = Open(cfg); err == nil {
		_, _, err = e.Space(group, 1).Get([]byte("00000"))
		err = errors.Join(err, e.Close())
	}
	if !errors.Is(err, store.Corrupt) && !errors.Is(err, ErrCorrupt) {
		t.Errorf("reading the last row returned %v, want Corrupt", err)
	}
}

// What was torn was never acknowledged, and takes nothing with it that was.
func TestTornTailIsCutOff(t *testing.T) {
	linktest.Large(t)
	disk := crashed(t)
	for seed := range seeds() {
		copied := disk.CrashClone(vfs.CrashCloneCfg{})
		where, err := Tear(rand.New(rand.NewPCG(seed, 0)))(copied, "data")
		if err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second start has the first one's log behind the tear
			if err := readAll(t, copied); err != nil {
				t.Errorf("seed %d, %s: %v", seed, where, err)
			}
		}
	}
}

func TestWhereNoDatabaseIsNothingIsDamaged(t *testing.T) {
	for _, do := range []Damage{Rot(rand.New(rand.NewPCG(1, 1))), Tear(rand.New(rand.NewPCG(1, 1)))} {
		if where, err := do(vfs.NewMem(), "data"); err == nil {
			t.Errorf("it says that it damaged %s", where)
		}
	}
}

// Of a manifest that is damaged Pebble reads what stands before, and forgets the rest.
func TestFlippedByteInTheManifestIsFound(t *testing.T) {
	disk := crashed(t)
	is, err := pebble.Peek("data/pebble", disk)
	if err != nil {
		t.Fatal(err)
	}
	info, err := disk.Stat(is.ManifestFilename)
	if err != nil {
		t.Fatal(err)
	}
	for at := range info.Size() {
		copied := disk.CrashClone(vfs.CrashCloneCfg{})
		if err := flip(copied, is.ManifestFilename, at); err != nil {
			t.Fatal(err)
		}
		if err := readAll(t, copied); !errors.Is(err, store.Corrupt) {
			t.Errorf("byte %d of %d: %v", at, info.Size(), err)
		}
	}
	torn := change(disk, is.ManifestFilename, func(f vfs.File) error {
		_, err := f.WriteAt([]byte("a part of an edit"), info.Size())
		return err
	})
	if err := errors.Join(torn, readAll(t, disk)); err != nil {
		t.Errorf("with a torn tail: %v", err)
	}
}

// Virtual time passes only if Pebble does not spin on the table.
func TestDamagedTableIsRefusedAtEveryLaterStart(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		disk := vfs.NewMem()
		closed(t, withRows(t, disk))
		tables, err := tablesToDamage(disk, "data/pebble")
		if err != nil {
			t.Fatal(err)
		}
		path, last := "data/pebble/"+tables[0].BackingSSTNum.String()+".sst", int64(tables[0].Size-1)
		if err := flip(disk, path, last); err != nil {
			t.Fatal(err)
		}
		if e, err := Open(Config{Dir: "data", FS: disk}); err == nil {
			<-e.Failed()
			time.Sleep(time.Second)
			closed(t, e)
		}
		for range 2 {
			time.Sleep(time.Second)
			if _, err := Open(Config{Dir: "data", FS: disk}); !errors.Is(err, store.Corrupt) || !strings.Contains(err.Error(), path) {
				t.Fatalf("Open returns %v, want Corrupt that names %s", err, path)
			}
		}
		if err := errors.Join(flip(disk, path, last), readAll(t, disk)); err != nil {
			t.Errorf("after the repair: %v", err)
		}
	})
}

// What is found while the engine is being opened is damage, whatever words its error has.
func TestDamageIsNotTakenForALock(t *testing.T) {
	err := openError("data", fmt.Errorf("%w: file 000009: block 0/1888: checksum mismatch", ErrCorrupt))
	if !errors.Is(err, store.Corrupt) {
		t.Error(err)
	}
}

// seeds returns how many seeds a test of random faults tries.
func seeds() uint64 {
	if testing.Short() {
		return 4
	}
	return 30
}
