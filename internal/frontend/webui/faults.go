package webui

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/store"
)

// linksRequest changes the link rules. Do is a subcommand of kvctl net.
type linksRequest struct {
	Do      string  `json:"do"`   // partition, isolate, cut, delay, drop, heal
	What    string  `json:"what"` // sides, a node or links, as for kvctl net; "" with heal is everything
	DelayMS float64 `json:"delay_ms"`
	Percent float64 `json:"percent"` // for drop
}

// maxDelay is the longest delay that the page can add to a link.
const maxDelay = time.Minute

// changeLinks applies a request to the link rules in force, one request at a time. A heal of
// everything also resets the clocks.
func (p *Page) changeLinks(r *http.Request, in linksRequest) (any, error) {
	if err := p.checkOffered("links"); err != nil {
		return nil, err
	}
	in.Do = synonym.Resolve(in.Do, "delay", "drop")
	ctx := r.Context()
	select {
	case p.changingLinks <- struct{}{}:
		defer func() { <-p.changingLinks }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer p.beginChange(ctx, "")()
	before, began := p.lastState.Load(), time.Now()
	nodes := p.cfg.Cluster.Nodes()
	_, faults := p.queryNodes(ctx, nodes)
	now, known := p.rulesOf(nodes, faults)
	if !known {
		return nil, &store.Error{Code: store.Unavailable, Msg: "no node is responding, so the links cannot be changed", Try: "again in a moment"}
	}
	rules, err := in.apply(now, nodes)
	if err != nil {
		return nil, err
	}
	if err := p.cfg.Cluster.SetFaults(ctx, rules); err != nil {
		return nil, err
	}
	p.pollNow()
	p.updateRecording(func(r *recording) { r.addLinksAction(before, began, in, rules) })
	if in.Do == "heal" && in.What == "" {
		err = p.rightClocks(ctx, before)
	}
	return map[string]any{"net": link.DescribeRules(rules, nodes)}, err
}

// rightClocks resets the clocks that were off in the state before, as kvctl net heal does.
func (p *Page) rightClocks(ctx context.Context, before *state) error {
	if before == nil || p.checkOffered("skew") != nil {
		return nil
	}
	for _, n := range before.Nodes {
		if n.SkewMS == 0 || n.State == "unreachable" {
			continue
		}
		if err := p.skew(ctx, nodeRequest{Do: "skew", Node: n.ID}); err != nil {
			return err
		}
	}
	return nil
}

// arguments returns the arguments of the experiment function that repeats the request.
func (in linksRequest) arguments() yamlMap {
	switch in.Do {
	case "partition":
		return yamlMap{{"groups", in.What}}
	case "isolate":
		return yamlMap{{"node", in.What}}
	case "delay":
		return yamlMap{{"links", in.What}, {"by", in.delay().String()}}
	case "drop":
		return yamlMap{{"links", in.What}, {"percent", in.Percent}}
	case "heal":
		if in.What == "" {
			return nil
		}
	}
	return yamlMap{{"links", in.What}}
}

func (in linksRequest) delay() time.Duration {
	return time.Duration(in.DelayMS * float64(time.Millisecond))
}

// apply returns the rules that result from applying the request to the rules now.
func (in linksRequest) apply(now []link.Rule, nodes []string) ([]link.Rule, error) {
	switch in.Do {
	case "partition":
		return link.WithPartition(now, in.What, nodes)
	case "isolate":
		if !slices.Contains(nodes, in.What) {
			return nil, noNode(in.What, nodes)
		}
		return link.With(now, link.Isolate(in.What, nodes)...), nil
	case "cut":
		return link.WithLinks(now, in.What, nodes, link.Rule{Action: link.Hole})
	case "delay":
		d := in.delay()
		if !(in.DelayMS > 0) || d > maxDelay || d <= 0 {
			return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("delay_ms is %g, it must be above 0 and at most %d", in.DelayMS, maxDelay.Milliseconds()), Try: "80"}
		}
		return link.WithLinks(now, in.What, nodes, link.Rule{Delay: d})
	case "drop":
		if !(in.Percent > 0 && in.Percent <= 100) {
			return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("percent is %g, it must be above 0 and at most 100", in.Percent), Try: "5"}
		}
		return link.WithLinks(now, in.What, nodes, link.Rule{Loss: in.Percent / 100})
	case "heal":
		if in.What == "" {
			return nil, nil
		}
		return link.WithoutLinks(now, in.What, nodes)
	}
	return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("unknown action %.40q in the field do", in.Do), Try: "partition, isolate, cut, delay, drop or heal"}
}

func noNode(name string, nodes []string) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("there is no node %.40q", name), Try: "one of " + strings.Join(nodes, ", ")}
}

// nodeRequest changes one node.
type nodeRequest struct {
	Do     string  `json:"do"` // kill, restart, pause, resume, skew
	Node   string  `json:"node"`
	SkewMS float64 `json:"skew_ms"`
}

// changeNode carries out the request and waits until it has taken effect. After a restart the node
// is ready.
func (p *Page) changeNode(r *http.Request, in nodeRequest) (any, error) {
	in.Do = synonym.Resolve(in.Do, "kill")
	if err := p.checkOffered(in.Do); err != nil {
		return nil, err
	}
	if !slices.Contains(p.cfg.Cluster.Nodes(), in.Node) {
		return nil, noNode(in.Node, p.cfg.Cluster.Nodes())
	}
	ctx, cancel := context.WithTimeout(r.Context(), nodeTimeout)
	defer cancel()
	defer p.pollNow()
	defer p.beginChange(ctx, in.Node)()
	before, began := p.lastState.Load(), time.Now()
	if err := p.turnNode(ctx, in); err != nil {
		return nil, err
	}
	p.updateRecording(func(r *recording) { r.addNodeAction(before, began, in) })
	return struct{}{}, nil
}

func (p *Page) turnNode(ctx context.Context, in nodeRequest) error {
	if in.Do == "skew" {
		return p.skew(ctx, in)
	}
	if p.cfg.Breaker == nil {
		return &store.Error{Code: store.Unsupported, Msg: "this web UI cannot stop or start nodes", Try: "kvctl node " + in.Do + " " + in.Node}
	}
	do := map[string]func(context.Context, string) error{
		"kill": p.cfg.Breaker.Kill, "restart": p.cfg.Breaker.Restart, "pause": p.cfg.Breaker.Pause, "resume": p.cfg.Breaker.Resume,
	}[in.Do]
	if do == nil {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("unknown action %.40q in the field do", in.Do), Try: "kill, restart, pause, resume or skew"}
	}
	return do(ctx, in.Node)
}

func (p *Page) skew(ctx context.Context, in nodeRequest) error {
	const day = 24 * 60 * 60 * 1000
	if !(in.SkewMS >= -day && in.SkewMS <= day) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("skew_ms is %g, it must be within a day either way", in.SkewMS), Try: "30000"}
	}
	admin, err := p.cfg.Cluster.Admin(in.Node)
	if err != nil {
		return err
	}
	_, err = admin.Skew(ctx, &kvpb.SkewRequest{AheadNs: int64(in.SkewMS * 1e6)})
	return protocol.FromStatus(err)
}

// checkOffered returns an Unsupported error if the page does not offer the command.
func (p *Page) checkOffered(command string) error {
	if why, refused := p.cfg.Cannot[command]; refused {
		return &store.Error{Code: store.Unsupported, Msg: "this web UI does not support that action: " + why, Try: "kvctl, which reaches all nodes"}
	}
	return nil
}
