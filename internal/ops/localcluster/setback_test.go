package localcluster_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// site is a cluster of three nodes with the cp keyspace jobs, which an operator sets back.
type site struct {
	*localcluster.Memory
	t                *testing.T
	operator         *client.Client
	snapshot, backup bytes.Buffer
}

func newSite(t *testing.T) *site {
	s := &site{Memory: memory(t, 3), t: t}
	s.operator = s.client()
	s.create()
	return s
}

func (s *site) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) ctx() context.Context { return within(s.t, 30*time.Second) }

func (s *site) client() *client.Client {
	c, err := s.Client(s.t.Context(), "")
	s.must(nil, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *site) jobs() *client.Keyspace { return s.client().Keyspace("jobs") }

func (s *site) lock(k *client.Keyspace, name string) *client.Lock {
	s.t.Helper()
	l, err := k.Lock(s.ctx(), name, time.Hour)
	s.must(nil, err)
	return l
}

func (s *site) create() {
	s.must(s.operator.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP}))
}

func (s *site) delete() { s.must(nil, s.client().DeleteKeyspace(s.ctx(), "jobs")) }

// save keeps the present state in a snapshot, in a backup, and at n1, which it stops.
func (s *site) save() {
	s.must(nil, s.operator.Keyspace("jobs").Save(s.ctx(), &s.snapshot))
	s.must(s.operator.SaveBackup(s.ctx(), &s.backup, client.BackupConfig{}))
	time.Sleep(time.Second)
	s.must(nil, s.Stop(s.ctx(), "n1"))
	time.Sleep(5 * time.Second)
}

func (s *site) restoreSnapshot() {
	s.must(s.jobs().Restore(s.ctx(), bytes.NewReader(s.snapshot.Bytes())))
}

func (s *site) restoreBackup(groups uint32) {
	s.delete()
	s.must(s.client().RestoreBackup(s.ctx(), bytes.NewReader(s.backup.Bytes()), client.RestoreConfig{Groups: groups}))
}

func (s *site) recoverFromN1() {
	s.must(nil, errors.Join(s.Kill(s.ctx(), "n2"), s.Kill(s.ctx(), "n3"), s.Recover("n1")))
	s.must(nil, s.Restart(s.ctx(), "n1"))
}

// setBacks are the ways in which a keyspace loses what was written after site.save.
var setBacks = map[string]struct {
	do    func(*site)
	times int // that a test may do it
}{
	"recover":                  {(*site).recoverFromN1, 1},
	"snapshot restore":         {(*site).restoreSnapshot, 2},
	"backup restore":           {func(s *site) { s.restoreBackup(0) }, 2},
	"backup restore, 2 groups": {func(s *site) { s.restoreBackup(2) }, 2},
	"create again":             {func(s *site) { s.delete(); s.create() }, 2},
	"create again and restore": {func(s *site) { s.delete(); s.create(); s.restoreSnapshot() }, 2},
}

func eachSetBack(t *testing.T, test func(t *testing.T, s *site, way string)) {
	for way := range setBacks {
		t.Run(way, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) { test(t, newSite(t), way) })
		})
	}
}

// numbers are what an application has got from a keyspace.
type numbers struct {
	put   client.Result
	lease uint64
	lock  *client.Lock
	page  string
}

var firstKey = store.Query{Prefix: "{a}/", Limit: 1}

// use makes the same calls each time, so that a keyspace that uses its revisions again gives the same numbers.
func (s *site) use() (n numbers) {
	k := s.jobs()
	var err error
	s.must(k.Put(s.ctx(), "{a}/other", nil))
	n.put, err = k.Put(s.ctx(), "{a}/key", nil)
	s.must(nil, err)
	lease, err := k.Grant(s.ctx(), "{a}", time.Hour)
	s.must(nil, err)
	page, err := k.Read(s.ctx(), firstKey)
	s.must(nil, err)
	n.lease, n.page, n.lock = lease.ID(), page.Next, s.lock(k, "a")
	return n
}

// checkRefused fails if the keyspace accepts one of the numbers.
func (s *site) checkRefused(old numbers) {
	s.t.Helper()
	k, nextPage := s.jobs(), firstKey
	nextPage.Page = old.page
	want := func(what string, err error, codes ...store.Code) {
		s.t.Helper()
		for _, code := range codes {
			if errors.Is(err, code) {
				return
			}
		}
		s.t.Errorf("the old %s gets %v, want %v", what, err, codes)
	}
	_, err := k.Put(s.ctx(), "{a}/run", nil, client.Fenced(old.lock.Fence()))
	want("fence", err, store.Conflict)
	_, err = k.Put(s.ctx(), "{a}/key", nil, client.IfRevision(old.put.Revision))
	want("revision", err, store.Conflict)
	want("lease", k.Lease("{a}", old.lease).KeepAlive(s.ctx()), store.NotFound)
	_, err = k.Watch(s.ctx(), store.WatchQuery{Key: "{a}/key", From: old.put.Revision + 1})
	want("position of a watch", err, store.Compacted)
	_, err = k.Read(s.ctx(), nextPage)
	want("page", err, store.Compacted, store.Invalid, store.Unavailable) // its node may be lost
}

func TestNoNumberIsUsedTwice(t *testing.T) {
	linktest.Large(t)
	eachSetBack(t, func(t *testing.T, s *site, way string) {
		for i := range 8 { // a restore into other groups gives these leases new IDs
			s.must(s.operator.Keyspace("jobs").Put(s.ctx(), fmt.Sprint("{a}/ttl", i), nil, client.WithTTL(time.Hour)))
		}
		s.save()
		old := s.use()
		for range setBacks[way].times {
			setBacks[way].do(s)
			now := s.use()
			if now.put.Revision <= old.lock.Fence().Revision || now.lock.Fence().Revision >= 1<<53 {
				t.Errorf("after the fence %d come the revision %d and the fence %d", old.lock.Fence().Revision, now.put.Revision, now.lock.Fence().Revision)
			}
			s.checkRefused(old)
			old = now
		}
	})
}

func TestFencesGrowInANewCluster(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		lost := newSite(t)
		lost.save()
		old := lost.use()
		for range 2 {
			s := newSite(t)
			s.backup = lost.backup
			s.restoreBackup(0)
			now := s.use()
			if now.lock.Fence().Revision <= old.lock.Fence().Revision {
				t.Errorf("the fence %d follows %d", now.lock.Fence().Revision, old.lock.Fence().Revision)
			}
			old = now
		}
	})
}

// The write session of the old client is lost. If a new client got its ID, the old one would get the answers
// of the new one, and its write would not be applied.
func TestWriteThatIsAcknowledgedAfterASetBackExists(t *testing.T) {
	linktest.Large(t)
	eachSetBack(t, func(t *testing.T, s *site, way string) {
		s.save()
		old := s.jobs()
		s.must(old.Put(s.ctx(), "old/1", nil))
		setBacks[way].do(s)
		fresh := s.jobs()
		for i := range 3 {
			s.must(fresh.Put(s.ctx(), fmt.Sprint("fresh/", i), nil))
		}
		_, err := old.Put(s.ctx(), "old/2", nil)
		for _, once := range []store.Code{store.TokenMismatch, store.SessionExpired} {
			if errors.Is(err, once) {
				_, err = old.Put(s.ctx(), "old/2", nil)
			}
		}
		s.must(nil, err)
		if item, err := fresh.Get(s.ctx(), "old/2"); err != nil || !item.Found {
			t.Errorf("the acknowledged write is read as %+v, %v", item, err)
		}
	})
}

func codeOf(err error) store.Code {
	if err == nil {
		return ""
	}
	return store.AsError(err).Code
}

// outcomes are the errors that a running application gets after a set-back.
type outcomes struct{ session, write, watch, mirror, lease store.Code }

// The table in docs/disaster-recovery.md has these outcomes.
func TestRunningApplicationSeesWhatTheManualSays(t *testing.T) {
	linktest.Large(t)
	eachSetBack(t, func(t *testing.T, s *site, way string) {
		s.save()
		app := s.client()
		k, session := app.Keyspace("jobs"), app.NewSession()
		s.must(k.Put(s.ctx(), "lost", nil, client.In(session)))
		watch, err := k.Watch(t.Context(), store.WatchQuery{Key: "other"}, client.In(session))
		s.must(nil, err)
		defer watch.Close()
		mirror, err := k.Mirror(t.Context(), client.MirrorConfig{})
		s.must(nil, err)
		defer mirror.Close()
		lease, err := k.Grant(s.ctx(), "lost", time.Hour)
		s.must(nil, err)

		setBacks[way].do(s)
		time.Sleep(10 * time.Second)
		_, readErr := k.Get(s.ctx(), "lost", client.In(session), client.At(client.ReadYourWrites))
		_, watchErr := watch.Next(s.ctx())
		_, writeErr := k.Put(s.ctx(), "new", nil, client.In(app.NewSession()))
		leaseErr := lease.KeepAlive(s.ctx(), client.In(app.NewSession()))
		got := outcomes{codeOf(readErr), codeOf(writeErr), codeOf(watchErr), codeOf(mirror.Err()), codeOf(leaseErr)}
		want := outcomes{"", "", store.NoSuchKeyspace, store.NoSuchKeyspace, store.NotFound}
		switch way {
		case "recover":
			want = outcomes{store.TokenMismatch, store.SessionExpired, store.TokenMismatch, "", store.NotFound}
		case "snapshot restore":
			want = outcomes{store.TokenMismatch, store.SessionExpired, store.Compacted, "", store.NotFound}
		}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if mirror.Err() == nil && mirror.Get("lost").Found {
			t.Error("the mirror still shows the lost key")
		}
	})
}

func (s *site) checkLostSoon(l *client.Lock) {
	s.t.Helper()
	select {
	case <-l.Lost():
	case <-time.After(3 * time.Second):
		s.t.Error("the holder does not learn that its lock is gone")
	}
}

func TestHolderLearnsThatASetBackTookItsLock(t *testing.T) {
	linktest.Large(t)
	eachSetBack(t, func(t *testing.T, s *site, way string) {
		s.save()
		held := s.lock(s.jobs(), "billing")
		setBacks[way].do(s)
		s.checkLostSoon(held)
	})
}

func TestLockThatWasSavedIsStillHeld(t *testing.T) {
	for _, way := range []string{"recover", "snapshot restore"} {
		t.Run(way, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s := newSite(t)
				released, deleted := s.lock(s.jobs(), "released"), s.lock(s.jobs(), "deleted")
				s.save()
				setBacks[way].do(s)
				time.Sleep(10 * time.Second)
				select {
				case <-released.Lost():
					t.Fatal("a lock that the restored state has is lost")
				default:
				}
				if _, err := s.jobs().TryLock(s.ctx(), "released", time.Hour); !errors.Is(err, store.Conflict) {
					t.Fatalf("TryLock of the held lock returns %v", err)
				}
				s.must(nil, released.Unlock(s.ctx()))
				s.must(s.jobs().TryLock(s.ctx(), "released", time.Hour))
				s.must(s.jobs().Delete(s.ctx(), deleted.Fence().Key))
				s.checkLostSoon(deleted)
			})
		})
	}
}

// n1 has missed the restores, so its recovery begins an epoch whose number the lost nodes have used, or passed.
func TestSessionOfAnEpochThatARecoveryLostIsRefused(t *testing.T) {
	for restores := 1; restores <= 2; restores++ {
		linktest.Bubble(t, func(t *testing.T) {
			s := newSite(t)
			s.save()
			for range restores {
				s.restoreSnapshot()
			}
			session := s.operator.NewSession()
			s.must(s.jobs().Put(s.ctx(), "lost", nil, client.In(session)))
			s.recoverFromN1()
			item, err := s.jobs().Get(s.ctx(), "lost", client.In(session), client.At(client.ReadYourWrites))
			if !errors.Is(err, store.TokenMismatch) {
				t.Errorf("after %d restores the session reads its lost write as %+v, %v", restores, item, err)
			}
		})
	}
}

func TestKeyspaceWithANewNameBeginsAtRevisionZero(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.delete()
		s.must(s.operator.CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "other", Mode: store.CP}))
		if item, err := s.operator.Keyspace("other").Get(s.ctx(), "key"); err != nil || item.Revision != 0 {
			t.Errorf("the empty keyspace is read as %+v, %v", item, err)
		}
	})
}

func TestKeyspaceThatIsCreatedAgainIsWatchedFromItsBeginning(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		s.delete()
		s.create()
		put, err := s.jobs().Put(s.ctx(), "key", nil)
		s.must(nil, err)
		w, err := s.jobs().Watch(s.ctx(), store.WatchQuery{All: true, From: 1})
		s.must(nil, err)
		defer w.Close()
		if change, err := w.Next(s.ctx()); err != nil || change.Revision != put.Revision {
			t.Errorf("the watch shows %+v, %v, want revision %d", change, err, put.Revision)
		}
	})
}

func TestWatchOfAnAPKeyspaceRefusesAPositionInADeletedOne(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		cfg, all := client.KeyspaceConfig{Name: "carts", Mode: store.AP}, store.WatchQuery{All: true}
		carts := s.operator.Keyspace("carts")
		s.must(s.operator.CreateKeyspace(s.ctx(), cfg))
		w, err := carts.Watch(s.ctx(), all)
		s.must(nil, err)
		defer w.Close()
		s.must(carts.Put(s.ctx(), "key", nil))
		change, err := w.Next(s.ctx())
		s.must(nil, err)

		s.must(nil, s.operator.DeleteKeyspace(s.ctx(), "carts"))
		s.must(s.operator.CreateKeyspace(s.ctx(), cfg))
		if _, err := carts.Watch(s.ctx(), all, client.Since(change.Resume)); !errors.Is(err, store.Compacted) {
			t.Errorf("the watch after the old position gets %v", err)
		}
	})
}

// The saved state has a holder and a waiter, which gets the lock afterwards. Only one of them may hold it again.
func TestRestoredLockHasOneHolder(t *testing.T) {
	linktest.Large(t)
	eachSetBack(t, checkOneHolder)
}

func checkOneHolder(t *testing.T, s *site, way string) {
	first, waiter, acquired := s.lock(s.jobs(), "a"), s.jobs(), make(chan *client.Lock, 1)
	go func() {
		l, err := waiter.Lock(t.Context(), "a", time.Hour)
		if err != nil {
			t.Error(err)
		}
		acquired <- l
	}()
	time.Sleep(time.Second)
	// These keys only look like those of a queue.
	k, name := s.jobs(), strings.TrimPrefix(first.Fence().Key, "lock/{a}/")
	lease, err := k.Grant(s.ctx(), "{b}", time.Hour)
	s.must(nil, err)
	for _, id := range []string{"0000000000000100", "1a2b3c4d5e6f7081", "kbl0000000000000", name} {
		s.must(k.Put(s.ctx(), "lock/{b}/ttl/"+id, nil, client.WithTTL(time.Hour)))
		s.must(k.Put(s.ctx(), "lock/{b}/lease/"+id, nil, client.WithLease(lease)))
	}
	s.save()
	s.must(nil, first.Unlock(s.ctx()))
	second := <-acquired
	if second == nil {
		return
	}

	setBacks[way].do(s)

	if _, err := s.jobs().Put(s.ctx(), "{a}/run", nil, client.Fenced(second.Fence())); !errors.Is(err, store.Conflict) {
		t.Errorf("a write with the fence of the waiter gets %v, want Conflict", err)
	}
	select {
	case <-second.Lost():
	case <-time.After(10 * time.Second):
		t.Error("the waiter still believes that it holds the lock")
	}
	if way == "create again" {
		return
	}
	s.must(s.jobs().Put(s.ctx(), "{a}/run", nil, client.Fenced(first.Fence())))
	if n, err := s.jobs().Count(s.ctx(), store.Query{Prefix: "lock/{b}/"}); err != nil || n != 8 {
		t.Errorf("%d of 8 keys of the application are restored: %v", n, err)
	}
	held, err := s.jobs().Get(s.ctx(), first.Fence().Key)
	s.must(nil, err)
	s.must(nil, s.jobs().Lease("{a}", held.Lease).Revoke(s.ctx()))
	s.must(s.jobs().TryLock(s.ctx(), "a", time.Hour))
}

// The node asks the catalog about the old keyspace, although the user may not read the catalog.
func TestUserAtANodeLearnsThatTheKeyspaceWasDeleted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := securedSite(t)
		s.user("worker")
		token, err := s.admin().AddToken(s.ctx(), &kvpb.AddTokenRequest{User: "worker"})
		s.must(nil, err)
		time.Sleep(time.Second)
		c, err := s.ClientAs(s.ctx(), "n1", token.GetSecret())
		s.must(nil, err)
		defer c.Close()
		s.must(c.Keyspace("jobs").Get(s.ctx(), "a/k"))
		s.delete()
		time.Sleep(time.Second)
		if _, err := c.Keyspace("jobs").Get(s.ctx(), "a/k"); !errors.Is(err, store.NoSuchKeyspace) {
			t.Errorf("got %v, want NoSuchKeyspace", err)
		}
	})
}
