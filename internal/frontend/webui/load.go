package webui

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/store"
)

// load is a series of operations. It is either a measurement of the levels, or background traffic with one
// client for each node, which gives the timeline and the checkers something to show.
type load struct {
	user     string // who has started it, or ""
	keyspace shard.Keyspace
	name     string // the names of its clients begin with it
	key      string // of the traffic; the keys of a measurement begin with it
	levels   []string
	duration time.Duration
	measure  bool
}

const (
	loadPause      = 150 * time.Millisecond  // between two operations of a client
	trafficTimeout = 1500 * time.Millisecond // of an operation; a shorter one also shortens its attempts
	cleanUpPause   = 2 * time.Second         // between two attempts to delete the keys of a load
	maxLoad        = 60                      // seconds
	maxLevels      = 32                      // of a load
)

// loadRequest starts a load.
type loadRequest struct {
	Keyspace string   `json:"keyspace"`
	Levels   []string `json:"levels"` // for reads, in rotation; empty for all levels of the mode
	Seconds  float64  `json:"seconds"`
	// Measure makes the load a measurement, which publishes a chart of the levels when it has ended.
	// It ends as soon as it has enough samples. Seconds then limits each of its two parts.
	Measure bool `json:"measure"`
}

// startLoad returns when the load has started. It returns an Overloaded error if another load is
// running.
func (p *Page) startLoad(r *http.Request, in loadRequest) (any, error) {
	k, err := p.keyspace(r.Context(), in.Keyspace)
	if err != nil {
		return nil, err
	}
	if !(in.Seconds >= 1 && in.Seconds <= maxLoad) {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("seconds is %g, it must be 1 to %d", in.Seconds, maxLoad), Try: "10"}
	}
	if k.Mode == store.AP && k.Policy != store.LWW && k.Policy != store.Siblings {
		return nil, &store.Error{Code: store.Unsupported, Msg: "this test writes plain values, but " + k.Name + " holds " + k.Policy.String() + "s", Try: "a cp keyspace, or one with --conflict lww or siblings"}
	}
	if in.Measure && p.cfg.Judge == nil {
		return nil, &store.Error{Code: store.Unsupported, Msg: "this web UI cannot measure, because it has no checkers", Try: "the web UI of kvctl demo"}
	}
	if len(in.Levels) == 0 {
		in.Levels = levelsOf(k.Mode, in.Measure)
	}
	if len(in.Levels) > maxLevels {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the load has %d levels; at most %d are allowed", len(in.Levels), maxLevels), Try: "each level once"}
	}
	for _, l := range in.Levels {
		if _, _, err := store.ParseLevelBound(l); err != nil {
			return nil, err
		}
	}
	select {
	case p.loads <- load{user: protocol.UserOf(r.Context()), keyspace: k, levels: in.Levels, duration: time.Duration(in.Seconds * float64(time.Second)), measure: in.Measure}:
		return struct{}{}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(defaultTimeout / 4):
		return nil, &store.Error{Code: store.Overloaded, Msg: "a measurement or test traffic is already running", Try: "again when it has finished"}
	}
}

// levelsOf returns all levels of a mode.
func levelsOf(m store.Mode, measure bool) []string {
	bound := time.Second
	if measure {
		// A replica that nobody reads stops proving its freshness, and its next bounded read costs as much as
		// a strong one. A measurement reads each node only every few seconds.
		bound = 10 * time.Second
	}
	var levels []string
	for _, s := range guarantee.Settings(m, bound) {
		levels = append(levels, s.LevelName())
	}
	return levels
}

// runLoads runs the requested loads, one at a time, until ctx ends. Their keys are random, so that they overwrite no
// data, and are deleted afterwards.
func (p *Page) runLoads(ctx context.Context) {
	var cleanUps sync.WaitGroup
	defer cleanUps.Wait()
	for n := 1; ; n++ {
		select {
		case l := <-p.loads:
			l.name = fmt.Sprintf("load-%d", n)
			l.key = l.name + "-" + strings.ToLower(rand.Text()[:8])
			asUser := protocol.WithUser(ctx, l.user)
			p.runLoad(asUser, l)
			cleanUps.Go(func() { p.cleanUp(asUser, l) })
		case <-ctx.Done():
			return
		}
	}
}

// cleanUp deletes the keys of a load. Loads often run during faults, so it retries until ctx ends. It makes one attempt
// even if ctx has ended.
func (p *Page) cleanUp(ctx context.Context, l load) {
	nodes := []string{""}
	if l.keyspace.Mode == store.AP {
		nodes = p.cfg.Cluster.Nodes() // each may have writes that the others lack
	}
	clusterstate.Each(nodes, func(_ int, node string) {
		for range sleep.Ticks(ctx, cleanUpPause) {
			err := p.deleteKeys(context.WithoutCancel(ctx), l, node)
			removed := node != "" && !slices.Contains(p.cfg.Cluster.Nodes(), node)
			if err == nil || removed || !store.AsError(err).Retryable() && store.OutcomeOf(err) != store.Unclear {
				return
			}
		}
	})
}

func (p *Page) deleteKeys(ctx context.Context, l load, node string) error {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	c, err := p.clients.at(ctx, node)
	if err == nil {
		_, err = c.Keyspace(l.keyspace.Name).DeletePrefix(ctx, l.key, client.In(c.NewSession()))
	}
	return err
}

// loadState describes the current load to browsers.
type loadState struct {
	Running  bool    `json:"running"`
	Keyspace string  `json:"keyspace"`
	Until    float64 `json:"until"`
	Measure  bool    `json:"measure"`
}

func (p *Page) runLoad(ctx context.Context, l load) {
	p.broker.setTopic("load", loadState{true, l.keyspace.Name, millis(time.Now().Add(l.duration)), l.measure})
	defer p.broker.setTopic("load", loadState{Keyspace: l.keyspace.Name})
	if l.measure {
		p.measure(ctx, l)
		return
	}
	timed, cancel := context.WithTimeout(ctx, l.duration)
	defer cancel()
	clusterstate.Each(p.cfg.Cluster.Nodes(), func(i int, node string) {
		p.newLoadClient(l, node, "", trafficTimeout).loop(timed, ctx, i)
	})
}

// loadClient is one client of a load, with its own session.
type loadClient struct {
	page    *Page
	load    load
	request opRequest // the fields that all its operations share

	session, context string
	puts             int
}

// newLoadClient returns a client at a node. role tells several clients of one node apart.
func (p *Page) newLoadClient(l load, node, role string, timeout time.Duration) *loadClient {
	name := strings.TrimSpace(fmt.Sprintf("%s %s %s", l.name, strings.ToLower(node), role))
	return &loadClient{page: p, load: l, request: opRequest{At: node, Keyspace: l.keyspace.Name, Key: l.key, Client: name, Timeout: timeout.Seconds() * 1000}}
}

// loop runs operations until timed ends: a put as every fourth, otherwise a get. It begins with operation
// number first. An operation in progress continues until it is answered or ctx ends.
func (c *loadClient) loop(timed, ctx context.Context, first int) {
	i := first
	for range sleep.Ticks(timed, loadPause) {
		if i%4 == 0 {
			c.put(ctx)
		} else {
			c.get(ctx, c.load.levels[(i-i/4)%len(c.load.levels)])
		}
		i++
	}
}

// put writes a new value. On ap it replaces the values that the client has read, so that siblings do not
// accumulate.
func (c *loadClient) put(ctx context.Context) opReply {
	c.puts++
	in := c.request
	in.Do, in.Value, in.Context = "put", fmt.Sprintf("%s-%d", in.At, c.puts), c.context
	in.Blind = in.Context == "" && c.load.keyspace.Mode == store.AP && c.load.keyspace.Policy == store.Siblings
	return c.run(ctx, in)
}

func (c *loadClient) get(ctx context.Context, level string) opReply {
	in := c.request
	in.Do, in.Level = "get", level
	reply := c.run(ctx, in)
	c.context = cmp.Or(reply.Context, c.context)
	return reply
}

func (c *loadClient) run(ctx context.Context, in opRequest) opReply {
	in.Session = c.session
	o, err := c.page.prepare(ctx, in)
	if err != nil {
		return opReply{Outcome: store.Failed} // the page is closing, or the keyspace was deleted
	}
	reply := o.run(ctx)
	c.session = reply.Session
	return reply
}
