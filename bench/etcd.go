package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// etcd is three etcd servers of the embedded package, a process each.
type etcd struct {
	children
	endpoints []string
}

func (*etcd) version() string { return "etcd " + version.Version }

func startEtcd(ctx context.Context, p programs, dir string) (system, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	e := new(etcd)
	addresses, err := freeAddresses(6)
	if err != nil {
		return nil, err
	}
	e.endpoints = addresses[:3]
	peers := addresses[3:]
	var cluster []string
	advertised := slices.Clone(peers)
	for i, peer := range peers {
		if p.wan != nil { // the distances are equal, so any other region stands for the caller's
			if advertised[i], err = p.wan.proxy(ctx, peer, i, inRegion((i+1)%regions)); err != nil {
				return nil, err
			}
		}
		cluster = append(cluster, fmt.Sprintf("e%d=http://%s", i+1, advertised[i]))
	}
	for i := range 3 {
		data := filepath.Join(dir, fmt.Sprintf("e%d", i+1))
		cmd := exec.CommandContext(ctx, self, "etcd", "-name", fmt.Sprintf("e%d", i+1), "-client", e.endpoints[i],
			"-peer", peers[i], "-advertise", advertised[i], "-cluster", strings.Join(cluster, ","), "-data", data)
		cmd.Stderr = os.Stderr
		if err := e.add(cmd, data); err != nil {
			return nil, errors.Join(err, e.stop())
		}
	}
	c, err := e.client()
	if err != nil {
		return nil, errors.Join(err, e.stop())
	}
	defer c.Close()
	err = retry(ctx, time.Now().Add(20*time.Second), func() error {
		try, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.Put(try, "ready", "yes")
		return err
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("etcd does not answer: %w", err), e.stop())
	}
	return e, nil
}

// serveEtcd is the server process. It ends with its parent.
func serveEtcd(args []string) error {
	f := flag.NewFlagSet("etcd", flag.ContinueOnError)
	cfg := embed.NewConfig()
	f.StringVar(&cfg.Name, "name", "", "")
	f.StringVar(&cfg.Dir, "data", "", "")
	f.StringVar(&cfg.InitialCluster, "cluster", "", "")
	client := f.String("client", "", "")
	peer := f.String("peer", "", "")
	advertise := f.String("advertise", "", "")
	if err := f.Parse(args); err != nil {
		return err
	}
	at := func(addr string) []url.URL { return []url.URL{{Scheme: "http", Host: addr}} }
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = at(*client), at(*client)
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = at(*peer), at(*advertise)
	cfg.LogLevel = "fatal"          // it reports its normal end as an error
	cfg.QuotaBackendBytes = 8 << 30 // the default of 2 GiB is too small: etcd keeps every version of a key
	server, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	defer server.Close()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	parent := os.Getppid()
	for {
		select {
		case err := <-server.Err():
			return err
		case <-ctx.Done():
			return nil
		case <-time.After(time.Second):
			if os.Getppid() != parent {
				return nil
			}
		}
	}
}

func (e *etcd) client() (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: e.endpoints, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

func (e *etcd) connect(ctx context.Context, clients int) (connection, error) {
	leader, err := e.leader(ctx)
	if err != nil {
		return nil, err
	}
	c := etcdConnection{sessions: make([]*concurrency.Session, clients)}
	for i := range shared {
		l, err1 := clientv3.New(clientv3.Config{Endpoints: []string{leader}})
		a, err2 := clientv3.New(clientv3.Config{Endpoints: []string{e.endpoints[i%len(e.endpoints)]}})
		c.leader, c.any = append(c.leader, l), append(c.any, a)
		if err := errors.Join(err1, err2); err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

// etcdConnection sends writes and linearizable reads to the leader, as dialkv's client does,
// and spreads serializable reads over all servers.
type etcdConnection struct {
	leader, any []*clientv3.Client
	sessions    []*concurrency.Session // by client of the load
}

func (e etcdConnection) put(ctx context.Context, r request) error {
	_, err := e.leader[r.client%shared].Put(ctx, r.key, string(r.value))
	return err
}

func (e etcdConnection) get(ctx context.Context, r request) error {
	return read(ctx, e.leader[r.client%shared], r)
}

func (e etcdConnection) staleGet(ctx context.Context, r request) error {
	return read(ctx, e.any[r.client%shared], r, clientv3.WithSerializable())
}

func read(ctx context.Context, c *clientv3.Client, r request, opts ...clientv3.OpOption) error {
	found, err := c.Get(ctx, r.key, opts...)
	if err != nil {
		return err
	}
	if len(found.Kvs) == 0 {
		return errNoValue
	}
	return r.check(found.Kvs[0].Value)
}

func (e etcdConnection) fill(ctx context.Context, puts []request) error {
	ops := make([]clientv3.Op, len(puts))
	for i, r := range puts {
		ops[i] = clientv3.OpPut(r.key, string(r.value))
	}
	_, err := e.leader[puts[0].client%shared].Txn(ctx).Then(ops...).Commit()
	return err
}

func (e etcdConnection) close() {
	for _, c := range slices.Concat(e.leader, e.any) {
		if c != nil {
			_ = c.Close()
		}
	}
}

func (e *etcd) leader(ctx context.Context) (string, error) {
	c, err := e.client()
	if err != nil {
		return "", err
	}
	defer c.Close()
	for _, endpoint := range e.endpoints {
		s, err := c.Status(ctx, endpoint)
		if err == nil && s.Leader == s.Header.MemberId {
			return endpoint, nil
		}
	}
	return "", errors.New("etcd has no leader")
}

func (e *etcd) leaderRegion(ctx context.Context) (region int, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = retry(ctx, time.Now().Add(patience), func() error {
		leader, err := e.leader(ctx)
		region = slices.Index(e.endpoints, leader)
		return err
	})
	return region, err
}

// connectIn returns a connection to the server of the region, which forwards to the leader.
func (e *etcd) connectIn(_ context.Context, region int) (connection, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: e.endpoints[region : region+1], Logger: zap.NewNop()})
	return etcdConnection{leader: []*clientv3.Client{c}}, err
}
