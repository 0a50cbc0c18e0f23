package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

const (
	// inNamespace is the environment variable that runIsolated sets to the directory of the programs.
	inNamespace = "DIALKV_BENCH_IN_NAMESPACE"
	// Servers listen at nearHost. A connection to farHost reaches them over the long link.
	nearHost, farHost = "127.0.0.1", "127.0.0.2"

	// longRoundTrip is so long that the windows limit the rate, and not the CPU or the disk.
	longRoundTrip = 300 * time.Millisecond
	// longWarmUp covers the slow start of TCP.
	longWarmUp = 20 * longRoundTrip
	// The writer puts values of bulkValue bytes, and stays at most bulkBacklog bytes ahead of the other node.
	bulkValue, bulkBacklog = 128 << 10, 24 << 20
)

func overLongLink(addr string) string { return strings.Replace(addr, nearHost, farHost, 1) }

// transfer sends bytes over the long link until ctx ends, and stores how many have arrived.
type transfer func(ctx context.Context, arrived *atomic.Int64) error

// runLongLink compares ap replication with bare TCP. It runs in its own network namespace, and dir has the programs.
func runLongLink(ctx context.Context, o options, dir string) (err error) {
	closeLink, err := openLongLink(ctx, longRoundTrip)
	if err != nil {
		return err
	}
	defer closeLink()
	pair := new(distantPair)
	defer func() { err = errors.Join(err, pair.stop()) }()
	if err := pair.start(ctx, dir); err != nil {
		return err
	}
	var ours, bare []figures
	for round := range o.rounds {
		replicated, err1 := measureTransfer(ctx, o.time, pair.replicate)
		sent, err2 := measureTransfer(ctx, o.time, sendBareTCP)
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "round %d: %.2f : %.2f MiB per round trip\n", round+1, replicated, sent)
		ours, bare = append(ours, figures{Ops: replicated}), append(bare, figures{Ops: sent})
	}
	a, b := medians(ours).Ops, medians(bare).Ops
	return o.printTable([][]string{
		{"dialkv", "peer", "round trip, ms", "MiB per round trip"},
		{"ap replication", "bare TCP", fmt.Sprint(longRoundTrip.Milliseconds()), fmt.Sprintf("%.2f × (%.2f : %.2f)", a/b, a, b)},
	}, fmt.Sprintf("The figures are medians of %d alternating rounds.", o.rounds))
}

// measureTransfer returns the MiB that arrive in a round trip, after the warm-up.
func measureTransfer(ctx context.Context, d time.Duration, run transfer) (float64, error) {
	load, cancel := context.WithCancel(ctx)
	var arrived atomic.Int64
	ended := make(chan error, 1)
	go func() { ended <- run(load, &arrived) }()
	err := sleep.For(ctx, longWarmUp)
	began, before := time.Now(), arrived.Load()
	err = errors.Join(err, sleep.For(ctx, d))
	mib, roundTrips := float64(arrived.Load()-before)/(1<<20), float64(time.Since(began))/float64(longRoundTrip)
	cancel()
	return mib / roundTrips, errors.Join(err, <-ended)
}

// sendBareTCP is the transfer of one new connection.
func sendBareTCP(ctx context.Context, arrived *atomic.Int64) error {
	l, err := net.Listen("tcp", nearHost+":0")
	if err != nil {
		return err
	}
	defer l.Close()
	receiver, err := new(net.Dialer).DialContext(ctx, "tcp", overLongLink(l.Addr().String()))
	if err != nil {
		return err
	}
	defer receiver.Close()
	sender, err := l.Accept()
	if err != nil {
		return err
	}
	defer sender.Close()
	go func() {
		for chunk, err := make([]byte, bulkValue), error(nil); err == nil; {
			_, err = sender.Write(chunk)
		}
	}()
	for chunk := make([]byte, bulkValue); ctx.Err() == nil; arrived.Add(bulkValue) {
		if _, err := io.ReadFull(receiver, chunk); err != nil {
			return err
		}
	}
	return nil
}

// distantPair is two nodes at the ends of the long link, with an ap keyspace on both.
type distantPair struct {
	children
	listen  []string
	written int64 // bytes of all values so far
}

func (p *distantPair) start(ctx context.Context, dir string) error {
	addresses, err := freeAddresses(4)
	if err != nil {
		return err
	}
	p.listen = addresses[:2]
	for i, join := range []string{"--new-cluster", "--join=" + p.listen[0]} {
		data := filepath.Join(dir, nodeName(i))
		err := p.add(exec.CommandContext(ctx, filepath.Join(dir, "kvnode"), join, "--id", nodeName(i), "--data", data,
			"--listen", p.listen[i], "--advertise", overLongLink(p.listen[i]), "--gossip", addresses[2+i]), data)
		if err != nil {
			return err
		}
	}
	admin := regionalDialkv{admin: dialkv{kvctl: filepath.Join(dir, "kvctl"), dir: dir}, advertised: p.listen}
	return admin.kvctl(ctx, "keyspace", "create", "ap", "--mode=ap", "--replicas=2")
}

// open returns a client next to a node.
func (p *distantPair) open(ctx context.Context, node int) (*client.Client, error) {
	near := p.listen[node]
	return client.Open(ctx, client.Config{
		Seeds: []string{near}, Near: nodeName(node),
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			if addr == overLongLink(near) {
				addr = near
			}
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	})
}

// replicate is the transfer of puts at the first node. After each value, it puts the total of their bytes into the
// key "written". The second node has all those values once it shows that total.
func (p *distantPair) replicate(load context.Context, arrived *atomic.Int64) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(load))
	defer cancel()
	writer, err := p.open(ctx, 0)
	if err != nil {
		return err
	}
	defer writer.Close()
	reader, err := p.open(ctx, 1)
	if err != nil {
		return err
	}
	defer reader.Close()
	arrived.Store(p.written)
	both, ctx := errgroup.WithContext(ctx)
	var drained atomic.Bool
	both.Go(func() error {
		if err := p.write(ctx, load.Done(), writer.Keyspace("ap"), arrived); err != nil {
			return err
		}
		defer drained.Store(true)
		// The backlog must not compete with the next transfer.
		return retry(ctx, time.Now().Add(patience), func() error {
			if left := p.written - arrived.Load(); left > 0 {
				return fmt.Errorf("%d bytes have not been replicated", left)
			}
			return nil
		})
	})
	both.Go(func() error {
		for !drained.Load() && sleep.For(ctx, 20*time.Millisecond) == nil {
			item, err := reader.Keyspace("ap").Get(ctx, "written", client.At(store.Eventual))
			if err != nil {
				return err
			}
			if item.Proof.Node == nodeName(1) && len(item.Value) == 8 {
				arrived.Store(int64(binary.BigEndian.Uint64(item.Value)))
			}
		}
		return nil
	})
	return both.Wait()
}

// write puts values until stop is closed.
func (p *distantPair) write(ctx context.Context, stop <-chan struct{}, k *client.Keyspace, arrived *atomic.Int64) error {
	value := make([]byte, bulkValue)
	_, _ = newRandom().Read(value)
	for !wake.Closed(stop) {
		if p.written-arrived.Load() >= bulkBacklog {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		if _, err := k.Put(ctx, "value", value); err != nil {
			return err
		}
		p.written += bulkValue
		if _, err := k.Put(ctx, "written", binary.BigEndian.AppendUint64(nil, uint64(p.written))); err != nil {
			return err
		}
	}
	return nil
}
