package localcluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/sessionhttp"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

func (s *site) near(node string) *client.Client {
	cfg, err := s.Outside()
	s.must(nil, err)
	cfg.Near = node
	c, err := client.Open(s.t.Context(), cfg)
	s.must(nil, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// restartEach restarts one node after the other, and writes keys of cache at each.
func (s *site) restartEach(keys int) {
	for _, node := range s.Nodes() {
		s.must(nil, s.Restart(s.ctx(), node))
		c := s.near(node)
		putKeys(s.t, c.Keyspace("cache"), node, keys, client.In(c.NewSession()))
		s.must(nil, c.Close())
		time.Sleep(time.Second)
	}
}

func (s *site) parse(session *client.Session) token.Token {
	tok, err := token.Parse(session.Token())
	s.must(nil, err)
	return tok
}

func TestNamedSessionIsShortenedByItsSize(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "wide", Mode: "ap", Groups: 180})
		c := s.client()
		session, longest := c.NewSession(), 0
		for i := range 600 {
			s.must(c.Keyspace("wide").Put(s.ctx(), fmt.Sprint(i), nil, client.In(session)))
			longest = max(longest, len(session.Token()))
		}
		if longest < 2400 || longest > 2800 { // token.Full in base64
			t.Errorf("the longest token has %d characters", longest)
		}
	})
}

func TestShortenedSessionKeepsWhatItHasGivenUp(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Groups: 3, Replicas: 1})
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "wide", Mode: "ap", Groups: 26, Replicas: 2})
		c := s.client()
		session := c.NewSession()
		in := client.In(session)
		putKeys(t, c.Keyspace("carts"), "k", 20, in)
		s.must(c.Keyspace("jobs").Put(s.ctx(), "k", nil, in))
		s.must(nil, s.Kill(s.ctx(), "n3"))
		time.Sleep(15 * time.Second)
		if missing, err := c.GiveUp(s.ctx(), session); err != nil || len(missing) != 1 {
			t.Fatalf("GiveUp returns %v, %v", missing, err)
		}

		s.must(c.Keyspace("wide").Count(token.ShortenEarly(s.ctx()), store.Query{}, in))
		putKeys(t, c.Keyspace("wide"), "k", 80, in)
		s.must(c.Keyspace("jobs").Get(s.ctx(), "k", in))

		s.must(c.Keyspace("wide").Put(within(t, 2*time.Second), "last", nil, in))
	})
}

func TestScanThroughOneNodeKeepsWhatWasGivenUp(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Groups: 3, Replicas: 1})
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "news", Mode: "ap"})
		c, err := s.Client(t.Context(), "n1")
		s.must(nil, err)
		defer c.Close()
		session := c.NewSession()
		in := client.In(session)
		putKeys(t, c.Keyspace("carts"), "k", 20, in)
		s.must(c.Keyspace("news").Put(s.ctx(), "k", nil, in))
		s.must(nil, s.Kill(s.ctx(), "n3"))
		time.Sleep(15 * time.Second)
		s.must(c.GiveUp(s.ctx(), session))

		s.must(c.Keyspace("news").BeginScan(s.ctx(), store.Query{}, in))

		s.must(c.Keyspace("jobs").Put(within(t, 2*time.Second), "last", nil, in))
	})
}

func TestGiveUpKeepsTheMarkWhileAnotherGroupIsDown(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "os", Groups: 26, Replicas: 1})
		c := s.client()
		session := c.NewSession()
		putKeys(t, c.Keyspace("cache"), "k", 150, client.In(session))
		s.must(nil, s.Kill(s.ctx(), "n3"))
		time.Sleep(15 * time.Second)

		s.must(c.GiveUp(s.ctx(), session))

		if tok := s.parse(session); tok.Spilled().Mark.Empty() {
			t.Error("the session has given up its mark, and with it the writes that n1 and n2 hold")
		}
	})
}

func TestOldStreamGivesANewSessionNoDroppedDependency(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct {
		mode   string
		breaks bool // the stream, after which its first change has no dependencies
	}{{"cp", false}, {"ap", false}, {"cp", true}} {
		mode, breaks := c.mode, c.breaks
		linktest.Bubble(t, func(t *testing.T) {
			s := newSite(t)
			create(t, s, &kvpb.CreateKeyspaceRequest{Name: "news", Mode: mode})
			c := s.client()
			old, err := c.Keyspace("news").Watch(t.Context(), store.WatchQuery{All: true}, client.In(c.NewSession()))
			s.must(nil, err)
			defer old.Close()
			s.must(s.operator.Keyspace("jobs").Put(s.ctx(), "k", nil))
			s.must(s.operator.Keyspace("news").Put(s.ctx(), "first", nil))
			s.must(old.Next(s.ctx()))
			s.must(nil, s.jobs().Save(s.ctx(), &s.snapshot))
			if s.restoreSnapshot(); breaks {
				s.must(nil, s.RestartAll(s.ctx()))
			}
			time.Sleep(12 * time.Second)

			in := client.In(c.NewSession())
			w, err := c.Keyspace("news").Watch(t.Context(), store.WatchQuery{Key: "second"}, in)
			s.must(nil, err)
			defer w.Close()
			s.must(s.client().Keyspace("news").Put(s.ctx(), "second", nil))
			s.must(w.Next(s.ctx()))

			s.must(c.Keyspace("jobs").Get(s.ctx(), "k", in))
		})
	}
}

func TestRestartsDoNotLengthenTokensOfAKeyspaceInMemory(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 2), t: t}
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "memory"})
		c := s.client()
		cache := c.Keyspace("cache")
		for life := range 2 { // the group loses everything at the end of each
			s.restartEach(1)
			s.restartEach(1)
			s.restartEach(0)
			time.Sleep(22 * time.Second)
			session := c.NewSession()
			in := client.In(session)
			s.must(cache.Get(s.ctx(), "n10", in))
			tok := s.parse(session)
			var got int
			for _, entry := range tok.All().Entries.All() {
				components, _ := token.DecodeEntry(entry)
				got += len(components)
			}
			if got != 3 {
				t.Fatalf("life %d: the token has %d components, want only the three of closures", life, got)
			}

			s.must(nil, s.RestartAll(s.ctx()))
			s.restartEach(1)
			s.restartEach(0)
			time.Sleep(22 * time.Second)
			s.must(cache.Get(s.ctx(), "n10", in, client.At(store.Eventual))) // joins the number of a later closure
			if _, err := cache.Get(within(t, 2*time.Second), "n10", in); !errors.Is(err, store.WritesLost) {
				t.Fatalf("life %d: a read after the loss returns %v, want WritesLost", life, err)
			}
			s.must(c.GiveUp(s.ctx(), session))
			s.must(cache.Put(s.ctx(), "k", nil, in))
		}
	})
}

// The session's writes are in the floor, and their actors are closed, when all nodes lose their memory.
func TestShortenedSessionOutlastsRestartsAndIsToldOfALoss(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 2), t: t}
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "memory", Groups: 26})
		c := s.client()
		cache, session := c.Keyspace("cache"), c.NewSession()
		in := client.In(session)
		written := putKeys(t, cache, "k", 150, in)
		time.Sleep(time.Second)
		s.restartEach(0)
		time.Sleep(22 * time.Second)
		s.must(cache.Count(token.ShortenEarly(s.ctx()), store.Query{}, in))
		time.Sleep(time.Second)
		s.must(cache.Get(token.ShortenEarly(s.ctx()), "k0", in))
		if tok := s.parse(session); !tok.All().Entries.Size().IsSmall() {
			t.Fatalf("the token has the size %+v", tok.Size())
		}

		s.must(nil, s.RestartAll(s.ctx()))

		for _, wait := range []time.Duration{0, 12 * time.Second} { // before and after the floor has counted the loss
			time.Sleep(wait)
			for key := range written {
				if item, err := cache.Get(within(t, 10*time.Millisecond), key, in); err == nil {
					t.Fatalf("%s is read as %+v without an error", key, item)
				}
			}
		}
		if _, err := cache.Get(s.ctx(), "k0", in); !errors.Is(err, store.WritesLost) {
			t.Errorf("a read returns %v, want WritesLost", err)
		}
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
		if _, err := c.Keyspace("orders").Put(s.ctx(), "k", nil, in); !errors.Is(err, store.WritesLost) {
			t.Errorf("a write to another keyspace returns %v, want WritesLost", err)
		}
		missing, err := c.GiveUp(s.ctx(), session)
		if err != nil || !slices.ContainsFunc(missing, func(m client.Missing) bool { return m.Keyspace == "cache" && m.Lost }) {
			t.Errorf("GiveUp returns %v, %v", missing, err)
		}
		putKeys(t, cache, "again", 60, in)
	})
}

func TestGiveUpNeedNotWaitUntilTheFloorHasCountedALoss(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memory(t, 1), t: t}
		create(t, s, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "memory", Groups: 26})
		c := s.client()
		cache, session := c.Keyspace("cache"), c.NewSession()
		putKeys(t, cache, "k", 150, client.In(session))
		s.must(nil, s.RestartAll(s.ctx()))

		s.must(c.GiveUp(s.ctx(), session))

		s.must(cache.Count(within(t, time.Second), store.Query{}, client.In(session)))
		time.Sleep(6 * time.Second)
		s.must(cache.Count(within(t, time.Second), store.Query{}, client.In(session)))
	})
}

func TestSessionsWorkOnTheWidestKeyspaces(t *testing.T) {
	linktest.Long(t)
	for _, durability := range []string{"os", "memory"} {
		t.Run(durability, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				s := &site{Memory: memory(t, 2), t: t}
				create(t, s, &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: durability, Groups: 256})
				s.restartEach(600)
				at, err := s.Client(t.Context(), "n1")
				s.must(nil, err)
				defer at.Close()
				for i, c := range []*client.Client{s.client(), at} {
					s.useAllGroups(c, fmt.Sprint("new", i))
				}
			})
		})
	}
}

// useAllGroups counts, scans and watches cache in named sessions, which travel and write the key.
func (s *site) useAllGroups(c *client.Client, key string) {
	cache, counted, scanned := c.Keyspace("cache"), c.NewSession(), c.NewSession()
	s.must(cache.Count(s.ctx(), store.Query{}, client.In(counted)))
	travelled, err := c.AdmitSession(s.ctx(), counted.Token())
	s.must(nil, err)
	s.must(cache.BeginScan(s.ctx(), store.Query{}, client.In(scanned)))
	since := scanned.Token()
	if len(since) <= client.MaxToken {
		s.t.Fatalf("the position has only %d characters", len(since))
	}
	s.must(nil, c.Shorten(s.ctx(), scanned))
	s.must(c.AdmitSession(s.ctx(), scanned.Token()))
	for _, value := range []string{"first", "second"} {
		s.must(cache.Put(s.ctx(), key, []byte(value), client.In(travelled)))
		w, err := cache.Watch(s.t.Context(), store.WatchQuery{All: true}, client.Since(since), client.In(c.NewSession()))
		s.must(nil, err)
		change, err := w.Next(s.ctx())
		w.Close()
		if s.must(nil, err); string(change.Events[0].Value) != value {
			s.t.Fatalf("the watch returns %+v, want %s", change.Events, value)
		}
		since = change.Resume
	}
}

// Only the groups know their epochs, so such a token reaches the handler.
func TestCookieFromBeforeARecoveryIsRemovedAtItsFirstCall(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(t)
		session := s.operator.NewSession()
		s.must(s.operator.Keyspace("jobs").Put(s.ctx(), "k", nil, client.In(session)))
		s.save()
		s.recoverFromN1()
		c := s.client()
		carrier, err := sessionhttp.New(c, sessionhttp.Config{Cookie: &http.Cookie{Name: "seen"}})
		s.must(nil, err)
		r, w := httptest.NewRequestWithContext(s.ctx(), "GET", "/", nil), httptest.NewRecorder()
		r.AddCookie(&http.Cookie{Name: "seen", Value: session.Token()})
		var eventual, strong error

		carrier.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, eventual = c.Keyspace("jobs").Get(r.Context(), "k", client.At(store.Eventual))
			_, strong = c.Keyspace("jobs").Get(r.Context(), "k")
		})).ServeHTTP(w, r)

		if eventual != nil || !errors.Is(strong, store.TokenMismatch) {
			t.Errorf("an eventual read returns %v, and a strong one %v", eventual, strong)
		}
		if cookies := w.Result().Cookies(); len(cookies) != 1 || cookies[0].MaxAge >= 0 {
			t.Errorf("the cookies are %v", cookies)
		}
	})
}
