package localcluster

import (
	"bufio"
	"context"
	"fmt"
	"net/http"

	"github.com/dialkv/dialkv/store"
)

// RestartWithin is Restart with a soft memory limit for the node's process, which holds until the
// next start.
func (p *Procs) RestartWithin(ctx context.Context, bytes int64, name string) error {
	return p.restart(ctx, p.command, append([]string{fmt.Sprint("GOMEMLIMIT=", bytes)}, p.env...), name)
}

// Collections returns how many garbage collections a node has run since it started.
func (p *Procs) Collections(ctx context.Context, name string) (times uint64, err error) {
	n, err := p.process(name)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	ask, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/metrics", nil)
	if err != nil {
		return 0, fmt.Errorf("localcluster: %w", err)
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // never through a proxy
	resp, err := direct.Do(ask)
	if err != nil {
		return 0, &store.Error{Code: store.Unavailable, Node: name, Msg: "its metrics cannot be read", Cause: err}
	}
	defer resp.Body.Close()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if _, err := fmt.Sscanf(lines.Text(), "go_gc_duration_seconds_count %d", &times); err == nil {
			return times, nil
		}
	}
	return 0, &store.Error{Code: store.Unavailable, Node: name, Msg: "its metrics do not count garbage collections"}
}
