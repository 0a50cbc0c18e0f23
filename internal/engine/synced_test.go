package engine

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// withRows returns an open engine that has the rows of readAll, in tables and in a log.
func withRows(t *testing.T, disk vfs.FS) *Engine {
	t.Helper()
	e, err := Open(Config{Dir: "data", FS: disk, MemTable: 256 << 10})
	if err != nil {
		t.Fatal(err)
	}
	for i := range damagedRows {
		b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
		b.Set(fmt.Appendf(nil, "%05d", i), rowOf(i))
		err := b.Commit(true)
		if err == nil && i == damagedRows/3 {
			err = e.db.Flush() // on a busy machine no other flush may be complete at the end
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return e
}

func fileContent(t *testing.T, disk vfs.FS, path string) []byte {
	t.Helper()
	f, err := disk.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func replaceFile(t *testing.T, disk vfs.FS, path string, data []byte) {
	t.Helper()
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(data)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func newestLog(t *testing.T, disk vfs.FS) writtenLog {
	t.Helper()
	logs, err := writtenLogs(disk, "data/pebble")
	if err != nil {
		t.Fatal(err)
	}
	return logs[len(logs)-1]
}

func expectRefusal(t *testing.T, disk vfs.FS) {
	t.Helper()
	e, err := Open(Config{Dir: "data", FS: disk})
	if err == nil {
		closed(t, e)
	}
	if !errors.Is(err, store.Corrupt) || !strings.Contains(err.Error(), "acknowledged writes") {
		t.Fatalf("Open returns %v, want Corrupt with the log that is lost", err)
	}
}

func TestDirectoryWithALostLogIsRefused(t *testing.T) {
	for name, damage := range map[string]Damage{"deleted": DeleteLogs, "emptied": EmptyLog} {
		for _, end := range []string{"closed", "power cut"} {
			t.Run(name+", "+end, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					disk := vfs.NewCrashableMem()
					e := withRows(t, disk)
					if end == "power cut" {
						disk = disk.CrashClone(vfs.CrashCloneCfg{})
					}
					closed(t, e)
					if _, err := damage(disk, "data"); err != nil {
						t.Fatal(err)
					}
					expectRefusal(t, disk)
				})
			})
		}
	}
}

// The refusal changes nothing, so the directory opens again once the log is back.
func TestLogThatLacksItsLastRecordIsRefusedUntilItIsRestored(t *testing.T) {
	disk := vfs.NewMem()
	closed(t, withRows(t, disk))
	log := newestLog(t, disk)
	whole := fileContent(t, disk, log.path)
	replaceFile(t, disk, log.path, slices.Clone(whole[:log.records[len(log.records)-1]]))
	expectRefusal(t, disk)
	expectRefusal(t, disk)

	replaceFile(t, disk, log.path, whole)
	if err := readAll(t, disk); err != nil {
		t.Error(err)
	}
}

// A release that does not know syncedFile leaves it as it is, and removes the logs that it names.
func TestRecordOfLogsThatAreInTablesIsIgnored(t *testing.T) {
	disk := vfs.NewMem()
	closed(t, withRows(t, disk))
	old, log := fileContent(t, disk, "data/"+syncedFile), newestLog(t, disk)
	if err := readAll(t, disk); err != nil {
		t.Fatal(err)
	}
	_ = disk.Remove(log.path) // unless Pebble has done so
	replaceFile(t, disk, "data/"+syncedFile, old)
	if err := readAll(t, disk); err != nil {
		t.Error(err)
	}
}

// A start writes the rows of the logs to tables, and may remove the logs before it creates a new one.
func TestDirectoryOpensAfterAStartThatLeftNoLog(t *testing.T) {
	disk := vfs.NewCrashableMem()
	closed(t, withRows(t, disk))
	var killed *vfs.MemFS
	watched := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".log") && killed == nil {
			killed = disk.CrashClone(vfs.CrashCloneCfg{})
		}
		return nil
	}))
	e, err := Open(Config{Dir: "data", FS: watched})
	if err != nil {
		t.Fatal(err)
	}
	closed(t, e)
	if _, err := DeleteLogs(killed, "data"); err != nil {
		t.Fatal(err)
	}
	if err := readAll(t, killed); err != nil {
		t.Error(err)
	}
}

func TestDirectoryWithoutARecordOfLogsOpens(t *testing.T) {
	disk := vfs.NewMem()
	closed(t, withRows(t, disk))
	if err := errors.Join(disk.Remove("data/"+syncedFile), readAll(t, disk)); err != nil {
		t.Error(err)
	}
}

func TestRecordOfLogsFitsASector(t *testing.T) {
	logs, want := map[string]prefix{}, prefix{length: 1 << 40, sum: 0xfeedbeef}
	for i := range 2 * maxRecordedLogs {
		logs[fmt.Sprintf("%d.log", 999_999_999_990+i)] = want
	}
	record := encodeSynced(logs)
	got, ok := decodeSynced(record)
	if len(record) != syncedSize || !ok || len(got) != maxRecordedLogs || got["1000000000013.log"] != want {
		t.Errorf("a record of %d bytes is read as %v, %t", len(record), got, ok)
	}
	record[3] ^= 1
	if _, ok := decodeSynced(record); ok {
		t.Error("a damaged record is read")
	}
}

func TestFlippedBitInTheLastRecordIsNoTornWrite(t *testing.T) {
	disk := vfs.NewCrashableMem()
	e := withRows(t, disk)
	killed := disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))})
	closed(t, e)
	for _, disk := range []vfs.FS{killed, disk} {
		log := newestLog(t, disk)
		if err := flip(disk, log.path, log.end-1); err != nil {
			t.Fatal(err)
		}
		expectRefusal(t, disk)
	}
}

func TestLengthsOfAnEarlierReleaseAreChecked(t *testing.T) {
	disk := vfs.NewMem()
	closed(t, withRows(t, disk))
	log := newestLog(t, disk)
	whole := fileContent(t, disk, log.path)
	lines := fmt.Sprintf("%s %d\nstart-in-progress 0\n", disk.PathBase(log.path), log.end)
	replaceFile(t, disk, "data/"+lengthsFile, appendSum(fmt.Appendf(nil, "%-503s", lines)))
	if err := disk.Remove("data/" + syncedFile); err != nil {
		t.Fatal(err)
	}
	replaceFile(t, disk, log.path, slices.Clone(whole[:log.end-1]))
	expectRefusal(t, disk)

	replaceFile(t, disk, log.path, whole)
	if err := readAll(t, disk); err != nil {
		t.Error(err)
	}
	if _, err := disk.Stat("data/" + lengthsFile); err == nil {
		t.Errorf("%s is left, and would hide %s", lengthsFile, syncedFile)
	}
}
