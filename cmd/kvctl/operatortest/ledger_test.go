package operatortest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// write is the only put of its key.
type write struct {
	keyspace, key string
	mode          store.Mode
	shard         uint32
	value         []byte

	acknowledged bool
	forgiven     bool // a command has announced that it may be lost
}

// ledger records all writes from their beginning, and which of them the cluster must keep.
type ledger struct {
	keyspaces []client.KeyspaceConfig
	dir       string // for backups

	mu      sync.Mutex
	writes  []*write
	files   int
	backups map[string][]*write // by file: the writes that it must contain
	last    string              // the file that was completed last

	deleting map[string]int       // by keyspace: the deletions in progress
	deleted  map[string]time.Time // by keyspace: when the last one has ended
}

func newLedger(dir string) *ledger {
	return &ledger{dir: dir, backups: map[string][]*write{}, deleting: map[string]int{}, deleted: map[string]time.Time{}}
}

func (l *ledger) begin(keyspace string, value []byte) *write {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.keyspaces[slices.IndexFunc(l.keyspaces, func(k client.KeyspaceConfig) bool { return k.Name == keyspace })]
	key := fmt.Sprint("k", len(l.writes))
	w := &write{keyspace: keyspace, key: key, mode: k.Mode, shard: shard.Keyspace{Groups: k.Groups}.Shard(key), value: value}
	l.writes = append(l.writes, w)
	return w
}

func (l *ledger) acknowledge(w *write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w.acknowledged = true
}

// where returns the writes for which keep returns true.
func (l *ledger) where(keep func(*write) bool) []*write {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.writes), func(w *write) bool { return !keep(w) })
}

func (l *ledger) all() []*write { return l.where(func(*write) bool { return true }) }

// required returns the writes that the cluster must have.
func (l *ledger) required() []*write {
	return l.where(func(w *write) bool { return w.acknowledged && !w.forgiven })
}

// setForgiven changes those of the writes that match.
func (l *ledger) setForgiven(forgiven bool, writes []*write, match func(*write) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range writes {
		if match(w) {
			w.forgiven = forgiven
		}
	}
}

// forgiveForced forgives the unheld writes of the groups that a recovery forces. A forced catalog may lack whole
// keyspaces and members.
func (l *ledger) forgiveForced(unheld []*write, plans []node.GroupPlan) {
	l.setForgiven(true, unheld, func(w *write) bool {
		return slices.ContainsFunc(plans, func(p node.GroupPlan) bool {
			return p.Force != "" && (p.Group == store.CatalogGroup || p.Keyspace == w.keyspace && p.Group.Shard == w.shard)
		})
	})
}

func (l *ledger) beginDeletion(keyspace string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleting[keyspace]++
}

// endDeletion forgives all writes of the keyspace so far.
func (l *ledger) endDeletion(keyspace string) {
	l.setForgiven(true, l.all(), func(w *write) bool { return w.keyspace == keyspace })
	l.mu.Lock()
	defer l.mu.Unlock()
	l.deleting[keyspace]--
	l.deleted[keyspace] = time.Now()
}

// deletedSince reports whether a deletion of the keyspace has been in progress at some time after since.
func (l *ledger) deletedSince(keyspace string, since time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deleting[keyspace] > 0 || l.deleted[keyspace].After(since)
}

func (l *ledger) newFile() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.files++
	return filepath.Join(l.dir, fmt.Sprint(l.files, ".backup"))
}

func (l *ledger) addBackup(file string, contents []*write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.backups[file], l.last = contents, file
}

func (l *ledger) lastBackup() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

func (l *ledger) contents(file string) []*write {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.backups[file]
}

// unheldWrites returns the writes that no running node has.
func (w *world) unheldWrites() []*write {
	nodes := slices.DeleteFunc(w.remaining(), func(name string) bool { return !w.runs(name) })
	return slices.DeleteFunc(w.ledger.all(), func(put *write) bool {
		return slices.ContainsFunc(nodes, func(name string) bool {
			items, _ := w.cluster.Peek(name, put.keyspace, put.key) // none after an error
			return len(items) > 0
		})
	})
}

// expectLosses is called before a command. The function that it returns takes the command's result, and updates
// the ledger by what the command says.
func (w *world) expectLosses(words []string) func(result) {
	l := w.ledger
	switch command := words[0] + " " + words[1]; {
	case command == "cluster remove" && slices.Contains(words, "--dead"):
		unheld := w.unheldWrites()
		return func(r result) {
			l.setForgiven(true, unheld, func(put *write) bool { return put.mode == store.AP && !r.refused() })
		}
	case command == "keyspace delete":
		l.beginDeletion(words[2])
		return func(result) { l.endDeletion(words[2]) }
	case command == "backup save":
		return w.expectBackup(words[2])
	case command == "backup restore":
		return w.expectRestore(words[2], words[4])
	case command == "keyspace recover":
		return func(r result) { l.noteRecovery(words, r) }
	}
	return func(result) {}
}

// expectBackup expects the required writes in the file, except in keyspaces that are deleted during the save, and
// in those of which it says that a member did not answer.
func (w *world) expectBackup(file string) func(result) {
	before, began := w.ledger.required(), time.Now()
	return func(r result) {
		if r.err != nil {
			return
		}
		w.ledger.addBackup(file, slices.DeleteFunc(before, func(put *write) bool {
			return w.ledger.deletedSince(put.keyspace, began) || strings.Contains(r.messages, "did not answer while "+put.keyspace)
		}))
	}
}

// expectRestore requires the writes of the backup again, unless the keyspace is deleted meanwhile.
func (w *world) expectRestore(file, keyspace string) func(result) {
	w.mu.Lock()
	w.restored = true
	w.mu.Unlock()
	began := time.Now()
	return func(r result) {
		if r.err == nil && !strings.Contains(r.out, "earlier") && !w.ledger.deletedSince(keyspace, began) {
			w.ledger.setForgiven(false, w.ledger.contents(file), func(put *write) bool { return put.keyspace == keyspace })
		}
	}
}

var groupPattern = regexp.MustCompile(`\b\d+/(\d+)\b`)

// noteRecovery forgives the writes of the groups that keyspace recover has named, except those of its backup.
func (l *ledger) noteRecovery(words []string, r result) {
	announcement, _, _ := strings.Cut(r.messages, "\n")
	named := func(w *write) bool {
		return w.keyspace == words[2] && slices.ContainsFunc(groupPattern.FindAllStringSubmatch(announcement, -1), func(m []string) bool {
			return m[1] == strconv.Itoa(int(w.shard))
		})
	}
	if !r.refused() {
		l.setForgiven(true, l.all(), named)
	}
	if r.err == nil && words[3] == "--from" {
		l.setForgiven(false, l.contents(words[4]), named)
	}
}
