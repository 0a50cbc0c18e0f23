// Package migration changes a keyspace while it is in use (ADR 0027).
//
// The node that receives a request plans the migration (plan.go) and coordinates it (job.go). It moves the keys
// (copier.go), and makes all replicas confirm each step (confirm.go). Every node serves these calls for its own replicas
// (member.go), and the catalog's leader aborts a migration whose coordinator is gone (watchdog.go).
// A call lasts as long as it makes progress (steps.go).
package migration

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// progressInterval is the time between two reports within a phase.
const progressInterval = 500 * time.Millisecond

// Config configures a Service.
type Config struct {
	Node      string
	Catalog   *catalog.Catalog
	Replicas  *replicas.Host
	Topology  *topology.View
	Sessions  rpc.Sessions
	Client    *client.Client
	Peers     peers.Client
	Dial      func(node string) (kvpb.MigrationClient, error)
	Transfers func(node string) *liveconn.Transfers // of the connection that Dial uses
	Sync      func() error                          // makes the node's state durable
	Logger    *slog.Logger
}

// Service serves the Migration API. Package rpc has checked the permissions of the caller.
type Service struct {
	kvpb.UnsafeMigrationServer
	cfg     Config
	running sync.Map           // has the staging names of the migrations that this node coordinates
	serving sync.Map           // has the time at which each request in progress has arrived
	asking  singleflight.Group // shares the calls of Steps to each node
}

// New returns a service. The caller runs AbortOrphans once, and FollowGate for each replica.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Migrate coordinates a migration, and sends its progress.
func (s *Service) Migrate(ctx context.Context, r *kvpb.MigrateRequest, send func(*kvpb.MigrateResponse) error) error {
	err := s.migrate(ctx, r, send)
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	e.Op, e.Keyspace = "alter", r.GetName()
	return e
}

func (s *Service) migrate(ctx context.Context, r *kvpb.MigrateRequest, send func(*kvpb.MigrateResponse) error) error {
	j, err := s.newJob(ctx, r)
	if err != nil {
		return err
	}
	if j.source.Mode == j.target.Mode && j.source.Groups == j.target.Groups {
		return send(&kvpb.MigrateResponse{Phase: kvpb.MigrateResponse_PHASE_DONE, Keyspace: protocol.ToKeyspace(j.source)})
	}
	plan, err := j.plan(ctx)
	if err != nil {
		return err
	}
	if err := send(&kvpb.MigrateResponse{Phase: kvpb.MigrateResponse_PHASE_PLAN, Plan: plan}); err != nil {
		return err
	}
	if err := checkSpace(plan); err != nil || r.GetDryRun() {
		return err
	}
	if _, taken := s.running.LoadOrStore(j.staging, nil); taken {
		return inProgress(j.staging, s.cfg.Node)
	}
	// The job has its own goroutine, so that a blocked progress stream cannot extend the pause.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		err := j.run(ctx)
		s.running.Delete(j.staging)
		done <- err
	}()
	return j.progress.report(send, cancel, done)
}

func inProgress(staging, node string) error {
	return &store.Error{
		Code: store.Conflict, Msg: node + " is already changing the keyspace",
		Try: "wait until that has finished, or abort it with kvctl keyspace delete " + staging,
	}
}

// Coordinates reports whether this node is filling a staging keyspace.
func (s *Service) Coordinates(_ context.Context, r *kvpb.CoordinatesRequest) (*kvpb.CoordinatesResponse, error) {
	_, running := s.running.Load(r.GetName())
	return &kvpb.CoordinatesResponse{Running: running}, nil
}

// progress is the state of a job for its caller.
type progress struct {
	newPhase chan struct{} // has room for one

	mu    sync.Mutex
	state kvpb.MigrateResponse
}

func (p *progress) update(change func(*kvpb.MigrateResponse)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.state)
}

func (p *progress) enter(phase kvpb.MigrateResponse_Phase) {
	p.update(func(r *kvpb.MigrateResponse) { r.Phase = phase })
	wake.Notify(p.newPhase)
}

// report sends the progress until the job is done, and returns its error. It cancels the job if sending fails.
func (p *progress) report(send func(*kvpb.MigrateResponse) error, cancel func(), done <-chan error) error {
	for {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
			p.state.Phase = kvpb.MigrateResponse_PHASE_DONE
			return send(&p.state)
		case <-p.newPhase:
		case <-time.After(progressInterval):
		}
		var now *kvpb.MigrateResponse
		p.update(func(r *kvpb.MigrateResponse) { now = proto.CloneOf(r) })
		if send(now) != nil {
			cancel()
		}
	}
}
