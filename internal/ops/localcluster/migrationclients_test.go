package localcluster_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// A probe makes one kind of call, and checks its result. i counts its calls.
type probe func(i int) error

const fixedKeys = 12

var fixed = store.Query{Prefix: "fixed/"}

func expect[T comparable](got, want T, err error) error {
	if err == nil && got != want {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return err
}

func putBatch(ctx context.Context, k *client.Keyspace, prefix string) error {
	var puts []store.Command
	for i := range fixedKeys {
		puts = append(puts, store.Command{Op: store.Put, Key: fmt.Sprint(prefix, i), Value: []byte("v")})
	}
	done, err := k.Batch(ctx, puts)
	for _, d := range done {
		err = cmp.Or(err, d.Err)
	}
	return err
}

func (s *site) jobsAt(node string) *client.Keyspace { return s.informedClient(node).Keyspace("jobs") }

// informedClient returns a new client that knows the current groups.
func (s *site) informedClient(node string) *client.Client {
	c, err := s.Client(s.ctx(), node)
	s.must(nil, err)
	s.t.Cleanup(func() { _ = c.Close() })
	s.must(c.Keyspace("jobs").Count(s.ctx(), fixed))
	return c
}

// addGoProbes gives each probe its own client, so that none learns of the migration from another.
func (s *site) addGoProbes(probes map[string]probe, at string, open func(at string) *client.Keyspace, staysCP bool) {
	ctx := s.t.Context()
	add := func(name string, call func(k *client.Keyspace, key string, i int) error) {
		k, key := open(at), name+"@"+at+"/"
		probes[key] = func(i int) error { return call(k, key, i) }
	}
	add("scan", func(k *client.Keyspace, _ string, _ int) (err error) {
		n := 0
		for _, err = range k.Scan(ctx, fixed) {
			n++
		}
		return expect(n, fixedKeys, err)
	})
	add("count", func(k *client.Keyspace, _ string, _ int) error {
		n, err := k.Count(ctx, store.Query{Prefix: fixed.Prefix, CountStep: 2})
		return expect(n, fixedKeys, err)
	})
	add("delete prefix and batch", func(k *client.Keyspace, key string, i int) error {
		r, err := k.DeletePrefix(ctx, key)
		return cmp.Or(expect(r.Deleted, min(i, 1)*fixedKeys, err), putBatch(ctx, k, key))
	})
	add("update", func(k *client.Keyspace, key string, i int) error {
		_, err := k.Update(ctx, key, func(item client.Item) ([]byte, error) { return append(item.Value, 0), expect(len(item.Value), i, nil) })
		return err
	})
	m, err := open(at).Mirror(ctx, client.MirrorConfig{})
	s.must(nil, err)
	s.t.Cleanup(m.Close)
	add("mirror", func(k *client.Keyspace, key string, i int) error {
		r, err := k.Put(ctx, key, []byte(strconv.Itoa(i)))
		err = cmp.Or(err, m.Await(s.ctx(), r))
		return expect(string(m.Get("fixed/1").Value)+string(m.Get(key).Value), fmt.Sprint("v", i), err)
	})
	add("new watch", func(k *client.Keyspace, key string, _ int) error {
		w, err := k.Watch(ctx, store.WatchQuery{Prefix: key})
		if err == nil {
			w.Close()
		}
		return err
	})
	if !staysCP {
		return
	}
	add("increment", func(k *client.Keyspace, key string, i int) error {
		sum, _, err := k.Increment(ctx, key, 1)
		return expect(int(sum), i+1, err)
	})
	add("leases", func(k *client.Keyspace, _ string, _ int) (err error) {
		n := 0
		for _, err = range k.Leases(ctx) {
			n++
		}
		if n > 1 && wantOldPosition(err) == nil {
			return nil
		}
		return expect(n, 1, err)
	})
}

// redis returns a function that sends a command on one connection, and returns the lines of the reply.
func (s *site) redis() func(command string) string {
	conn, err := localcluster.Piped{Memory: s.Memory}.DialRedis(s.ctx(), "n3")
	s.must(nil, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	lines := bufio.NewScanner(conn)
	return func(command string) string {
		_, _ = io.WriteString(conn, command+"\r\n")
		var reply []string
		for left := 1; left > 0 && lines.Scan(); left-- {
			line := lines.Text()
			if n, _ := strconv.Atoi(line[1:]); line[0] == '*' && n > 0 {
				left += n
			} else if line[0] == '$' && n > 0 {
				left++
			}
			reply = append(reply, line)
		}
		return strings.Join(reply, " ")
	}
}

// asyncCloser closes a connection in the background. An http.Transport closes it under a mutex, which would stop
// the virtual time that a piped server needs to shut down.
type asyncCloser struct{ net.Conn }

func (c asyncCloser) Close() error {
	go func() { _ = c.Conn.Close() }()
	return nil
}

// http returns a function that sends a request for jobs, and returns the response up to the first event ID.
func (s *site) http() func(method, path, lastEvent string) (int, string) {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := localcluster.Piped{Memory: s.Memory}.DialHTTP(ctx, "n3")
		return asyncCloser{conn}, err
	}}
	s.t.Cleanup(transport.CloseIdleConnections)
	return func(method, path, lastEvent string) (status int, body string) {
		r, _ := http.NewRequestWithContext(s.ctx(), method, "http://localhost/v1/keyspaces"+path, nil)
		r.Header.Set("Last-Event-ID", lastEvent)
		response, err := transport.RoundTrip(r)
		if err != nil {
			return 0, err.Error()
		}
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); body += lines.Text() {
			if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
				return response.StatusCode, id
			}
		}
		return response.StatusCode, body
	}
}

func (s *site) addFrontendProbes(probes map[string]probe) {
	for _, command := range []string{"SCAN 0 MATCH fixed/* COUNT 100", "KEYS fixed/*"} {
		do := s.redis()
		probes[command] = func(int) error { return expect(strings.Count(do(command), fixed.Prefix), fixedKeys, nil) }
	}
	do, scan, put := s.redis(), s.http(), s.http()
	probes["SET and DEL"] = func(int) error { return expect(do("SET r v")+do("DEL r"), "+OK:1", nil) }
	probes["HTTP scan"] = func(int) error {
		_, body := scan("GET", "/jobs/keys?prefix=fixed/", "")
		return expect(strings.Count(body, fixed.Prefix), fixedKeys, nil)
	}
	probes["HTTP put"] = func(int) error {
		status, _ := put("PUT", "/jobs/keys/h", "")
		return expect(status/100, 2, nil)
	}
}

func wantOldPosition(err error) error {
	if errors.Is(err, store.Compacted) && errors.Is(err, store.KeyspaceMigrated) {
		return nil
	}
	return errors.Join(errors.New("want Compacted because of the migration"), err)
}

// addPositions adds calls that continue from a position in the current groups.
func (s *site) addPositions(after map[string]func() error, at string, lastGroup client.Option) {
	k, q := s.jobsAt(at), store.WatchQuery{Prefix: fixed.Prefix}
	w, err := k.Watch(s.t.Context(), q, client.Progress())
	s.must(nil, err)
	s.t.Cleanup(w.Close)
	first, err := w.Next(s.ctx())
	s.must(nil, err)
	after["watch@"+at] = func() (err error) {
		for ctx := s.ctx(); err == nil; {
			_, err = w.Next(ctx)
		}
		return wantOldPosition(err)
	}
	position := client.Since(first.Resume)
	if first.Resume == "" {
		q.From, position = first.Revision+1, client.InGroup(first.Group.Shard)
	}
	after["resumed watch@"+at] = func() error { _, err := k.Watch(s.ctx(), q, position); return wantOldPosition(err) }
	page, err := k.Read(s.ctx(), store.Query{Limit: 1}, lastGroup)
	s.must(nil, err)
	after["page@"+at] = func() error {
		_, err := k.Read(s.ctx(), store.Query{Limit: 1, Page: page.Next}, lastGroup)
		return wantOldPosition(err)
	}
}

func TestClientsContinueAcrossAMigration(t *testing.T) {
	type layout = client.KeyspaceConfig
	for name, tc := range map[string]struct{ from, to layout }{
		"more groups":     {layout{Mode: store.CP, Groups: 1}, layout{Mode: store.CP, Groups: 3}},
		"fewer groups":    {layout{Mode: store.CP, Groups: 3}, layout{Mode: store.CP, Groups: 1}},
		"fewer ap groups": {layout{Mode: store.AP, Groups: 3}, layout{Mode: store.AP, Groups: 2}},
		"cp to ap":        {layout{Mode: store.CP, Groups: 1}, layout{Mode: store.AP, Groups: 2}},
		"ap to cp":        {layout{Mode: store.AP, Groups: 1}, layout{Mode: store.CP, Groups: 2}},
	} {
		t.Run(name+"/idle", func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) { probeAcrossMigration(t, tc.from, tc.to, time.Hour) })
		})
		t.Run(name+"/running", func(t *testing.T) {
			linktest.Large(t)
			linktest.Bubble(t, func(t *testing.T) { probeAcrossMigration(t, tc.from, tc.to, 30*time.Millisecond) })
		})
	}
}

// probeAcrossMigration calls each probe before a migration, at an interval during it, and afterwards.
func probeAcrossMigration(t *testing.T, from, to client.KeyspaceConfig, every time.Duration) {
	s, k := migrationSite(t, 10*time.Millisecond, from)
	s.must(nil, putBatch(s.ctx(), k, fixed.Prefix))
	s.must(k.Put(s.ctx(), "brief", nil, client.WithTTL(time.Hour)))
	probes, after := map[string]probe{}, map[string]func() error{}
	for _, at := range []string{"", "n1"} {
		s.addGoProbes(probes, at, s.jobsAt, from.Mode == store.CP && to.Mode == store.CP)
		s.addPositions(after, at, client.InGroup(from.Groups-1))
		stale, reader := s.jobsAt(at), s.informedClient(at)
		after["history@"+at] = func() error {
			_, err := reader.Keyspace("jobs").Put(s.ctx(), "past"+at, nil)
			h, failed := browse.HistoryOf(s.ctx(), reader, "jobs", "past"+at, 0)
			return expect(len(h.Changes) == 1 && !h.Complete(), true, cmp.Or(err, failed))
		}
		after["last group@"+at] = func() error { _, err := stale.Count(s.ctx(), fixed, client.InGroup(to.Groups-1)); return err }
	}
	s.addFrontendProbes(probes)
	request, do := s.http(), s.redis()
	_, lastEvent := request("GET", "/jobs/watch", "")
	after["resumed HTTP watch"] = func() error {
		status, _ := request("GET", "/jobs/watch", lastEvent)
		return expect(status, http.StatusGone, nil)
	}
	do("GET r")
	after["SET NX"] = func() error { return expect(do("SET nx v NX") == "+OK", to.Mode == store.CP, nil) }
	for name, p := range probes {
		if err := p(0); err != nil {
			t.Fatalf("%s before the migration: %v", name, err)
		}
	}
	for name, p := range probes {
		stop := keepWriting(every, func(i int) error { return p(i + 1) })
		t.Cleanup(func() { stop() })
		after[name] = func() error { errs := stop(); return cmp.Or(append(errs, p(len(errs)+1))...) }
	}
	s.migrate(to.Mode.String(), to.Groups)
	var all sync.WaitGroup
	for name, check := range after {
		all.Go(func() {
			if err := check(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	all.Wait()
}

func TestNoCallFailsInALongPause(t *testing.T) {
	linktest.Large(t)
	for _, mode := range []store.Mode{store.CP, store.AP} {
		for _, at := range []string{"", "n1"} {
			t.Run(mode.String()+"@"+at, func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					s, _ := migrationSite(t, 40*time.Millisecond, client.KeyspaceConfig{Mode: mode})
					cfg, err := s.Outside()
					s.must(nil, err)
					cfg.At, cfg.Resilience.Hedge.On = at, true
					cfg.Resilience.Bulkhead.Calls = 64 // fills in a quarter of the time of the default
					c, err := client.Open(s.ctx(), cfg)
					s.must(nil, err)
					defer c.Close()
					k := c.Keyspace("jobs")
					s.must(k.Put(s.ctx(), "first", nil))
					var calls sync.WaitGroup
					defer calls.Wait()
					defer keepWriting(5*time.Millisecond, func(i int) error {
						calls.Go(func() {
							var err error
							if levels := []store.Level{store.LevelDefault, store.Eventual, store.Causal}; i%2 == 0 {
								_, err = k.Get(t.Context(), strconv.Itoa(i), client.At(levels[i%3]))
							} else {
								_, err = k.Put(t.Context(), strconv.Itoa(i), nil)
							}
							if err != nil {
								t.Errorf("call %d: %v", i, err)
							}
						})
						return nil
					})()
					s.migrate("", 4)
					time.Sleep(time.Second)
				})
			})
		}
	}
}

func TestConditionsAndLeasesAcrossAMigration(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, time.Millisecond, client.KeyspaceConfig{Mode: store.CP})
		s.must(nil, putBatch(s.ctx(), k, ""))
		item, err := k.Get(s.ctx(), "1")
		s.must(nil, err)
		lease, err := k.Grant(s.ctx(), "1", time.Hour)
		s.must(nil, err)
		do, watchers := s.redis(), map[string]func(string) string{}
		for _, key := range []string{"1", "2", "3", "absent"} {
			watchers[key] = s.redis()
			watchers[key]("WATCH " + key)
		}
		s.must(nil, expect(do("SET 2 v")+do("SET absent v")+do("DEL 3 absent"), "+OK+OK:2", nil))
		locker, writer := s.jobsAt("n1"), s.jobsAt("")
		s.migrate("", 4)

		for key, do := range watchers {
			if reply := do("MULTI") + do("GET "+key) + do("EXEC"); strings.HasSuffix(reply, "*-1") != (key != "1") {
				t.Errorf("the transaction that watches %s: %s", key, reply)
			}
		}
		if err := lease.KeepAlive(s.ctx()); !errors.Is(err, store.NotFound) {
			t.Errorf("an old lease: %v", err)
		}
		if _, err := k.Put(s.ctx(), "1", nil, client.IfUnchanged(item)); !errors.Is(err, store.Conflict) {
			t.Errorf("an old item: %v", err)
		}
		item, err = k.Get(s.ctx(), "1")
		s.must(nil, err)
		s.must(writer.Put(s.ctx(), "1", nil, client.IfUnchanged(item)))
		s.must(nil, s.lock(locker, "a").Detach().Revoke(s.ctx()))
	})
}

// The mirror's node is isolated ever later in the pause, until the switch succeeds without it.
func TestMirrorAtANodeThatMissesTheSwitch(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		const latency = 10 * time.Millisecond
		s, _ := migrationSite(t, latency, client.KeyspaceConfig{Mode: store.AP})
		m, err := s.jobsAt("n3").Mirror(t.Context(), client.MirrorConfig{})
		s.must(nil, err)
		defer m.Close()
		for delay := 12 * latency; ; delay += 2 * latency {
			isolate := sync.OnceFunc(func() { time.Sleep(delay); s.isolate("n3") })
			_, err := s.migrateAt(s.ctx(), "n2", &kvpb.MigrateRequest{Groups: 2}, func(p kvpb.MigrateResponse_Phase) {
				if p == kvpb.MigrateResponse_PHASE_PAUSE {
					isolate()
				}
			})
			if err == nil || delay > time.Second {
				s.must(nil, err)
				break
			}
			s.must(nil, s.SetFaults(s.ctx(), nil))
			time.Sleep(5 * time.Second)
		}
		r, err := s.jobsAt("n1").Put(s.ctx(), "k", nil)
		s.must(nil, err)
		written := time.Now()
		time.Sleep(5 * time.Second)
		if err := m.Await(t.Context(), r); !errors.Is(err, store.Unavailable) || m.Age() < time.Since(written) {
			t.Errorf("the isolated mirror has the age %v: %v", m.Age(), err)
		}
		s.must(nil, s.SetFaults(s.ctx(), nil))
		err = m.Await(s.ctx(), r)
		s.must(nil, expect(m.Get("k").Found, true, err))
	})
}

func TestBackupStartsAgainAfterAMigration(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := &site{Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Latency: time.Millisecond, Certs: true}), t: t}
		s.must(s.client().CreateKeyspace(s.ctx(), client.KeyspaceConfig{Name: "jobs", Mode: store.CP, Groups: 3}))
		s.must(s.admin().SetUser(s.ctx(), &kvpb.SetUserRequest{Name: "alice"}))
		s.must(s.admin().Grant(s.ctx(), &kvpb.GrantRequest{Role: "alice", Range: &kvpb.KeyRange{Keyspace: "jobs", Rights: []string{"read", "write"}}}))
		token, err := s.admin().AddToken(s.ctx(), &kvpb.AddTokenRequest{User: "alice"})
		s.must(nil, err)
		time.Sleep(time.Second)
		alice, err := s.ClientAs(s.ctx(), "", token.GetSecret())
		s.must(nil, err)
		defer alice.Close()
		k := alice.Keyspace("jobs")
		s.must(nil, putBatch(s.ctx(), k, fixed.Prefix))
		c, file, migrate := s.client(), new(bytes.Buffer), sync.OnceFunc(func() { s.migrate("ap", 2) })
		s.must(c.SaveBackup(s.ctx(), file, client.BackupConfig{Progress: func(client.BackupProgress) { migrate() }}))
		s.must(nil, c.DeleteKeyspace(s.ctx(), "jobs"))
		s.must(c.RestoreBackup(s.ctx(), bytes.NewReader(file.Bytes()), client.RestoreConfig{}))
		time.Sleep(time.Second)
		n, err := k.Count(s.ctx(), fixed)
		s.must(nil, expect(n, fixedKeys, err))
		mode, err := k.Mode(s.ctx())
		s.must(nil, expect(mode, store.AP, err))
	})
}

func TestFrontendsOfAReadOnlyKeyspace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, _ := migrationSite(t, time.Millisecond, client.KeyspaceConfig{Mode: store.CP})
		do, request := s.redis(), s.http()
		do("SET k 1 EX 100")
		s.must(s.alterJobs(&kvpb.AlterKeyspaceRequest{ReadOnly: new(true)}))
		for _, read := range []string{
			"GET k", "MGET k l", "EXISTS k l", "TTL k", "STRLEN k", "TYPE k", "DBSIZE", "KEYS *", "SCAN 0", "WATCH k", "MULTI", "GET k", "EXEC",
			`EVAL "return redis.call('get','k')" 1 k`,
		} {
			if reply := do(read); reply[0] == '-' {
				t.Errorf("%s: %s", read, reply)
			}
		}
		for _, write := range []string{"SET k 2", "MSET k 2 l 2", "DEL k l", "INCR k", "EXPIRE k 5", "APPEND k 2", "FLUSHDB", `EVAL "return redis.call('del','k')" 1 k`} {
			if reply := do(write); !strings.HasPrefix(reply, "-READONLY ") {
				t.Errorf("%s: %s", write, reply)
			}
		}
		if status, body := request("PUT", "/jobs/keys/k", ""); status != http.StatusForbidden || !strings.Contains(body, "--read-only=false") {
			t.Errorf("PUT: %d %s", status, body)
		}
		if _, body := request("GET", "", ""); !strings.Contains(body, "read_only") {
			t.Errorf("the list of keyspaces: %s", body)
		}
	})
}

func TestWatchAfterAScanReplaysNothingOnAConvertedKeyspace(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, _ := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.CP})
		s.migrate("ap", 2)
		s.migrate("", 1)
		for _, at := range []string{"", "n1"} {
			k := s.jobsAt(at)
			scan, err := k.BeginScan(s.ctx(), store.Query{})
			s.must(nil, err)
			if _, err := k.Watch(s.ctx(), store.WatchQuery{All: true, From: scan.Revision() + 1}); !errors.Is(err, store.Invalid) {
				t.Errorf("at %q: %v, want Invalid", at, err)
			}
			s.must(k.Watch(s.ctx(), store.WatchQuery{All: true}, client.Since("")))
		}
	})
}

func TestEmptiedKeyspaceCanBeWatchedAfterAMigration(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, k := migrationSite(t, 0, client.KeyspaceConfig{Mode: store.AP, Durability: store.Memory})
		s.must(k.Put(s.ctx(), "lost", nil))
		s.migrate("", 2)
		(&twin{site: s}).restartAll()
		for _, at := range []string{"", "n1"} {
			s.must(s.jobsAt(at).Watch(s.ctx(), store.WatchQuery{All: true}))
		}
		s.must(nil, putBatch(s.ctx(), k, "")) // the client's own session continues despite its loss
	})
}

func TestRedisReplacesSiblingsAcrossTheSwitch(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s, _ := migrationSite(t, 3*time.Millisecond, client.KeyspaceConfig{Mode: store.AP, Policy: store.Siblings})
		for n := range 4 {
			do := s.redis()
			stop := keepWriting(time.Duration(n+1)*time.Millisecond, func(int) error { return expect(do(fmt.Sprint("SET k", n, " v")), "+OK", nil) })
			defer func() { s.must(nil, errors.Join(stop()...)) }()
		}
		s.migrate("", 2)
		s.migrate("", 3)
	})
}
