package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// pageJSON is what cluster page prints with -o json.
type pageJSON struct {
	Node    string  `json:"node"`
	URL     string  `json:"url"`
	ValidMS float64 `json:"valid_ms,omitempty"` // how long the link can be opened; 0: for ever
}

func (a *app) pageCommand() *cobra.Command {
	at := ""
	cmd := &cobra.Command{
		Use: "page", Short: "print a link that opens the page of a node in a browser", Args: takes(0, 0),
		Long: "Print a link to the page of a node that runs with --web. If the node has certificates, the link\n" +
			"works once, and the page then does everything as you, who need the rights read and admin to\n" +
			"everything.",
		Example: `  kvctl cluster page
  kvctl cluster page --at n1 --seeds 10.0.0.1:7400 --certs ./alice`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), adminTimeout)
			defer cancel()
			return a.withNamed(named(cmd), func(c localcluster.Cluster) error {
				page, err := openPage(ctx, c, at)
				if err != nil {
					return err
				}
				if page.ValidMS > 0 {
					a.progress("the link works once, within %v", time.Duration(page.ValidMS)*time.Millisecond)
				}
				return a.show(page, func() { fmt.Fprintln(a.out, page.URL) })
			})
		},
	}
	cmd.Flags().StringVar(&at, "at", "", "the node whose page to open (default: the first that answers and has one)")
	a.complete(cmd, "at", a.nodeNames)
	return cmd
}

// openPage returns a link to the page of a node or, if at is empty, of the first node that has one.
func openPage(ctx context.Context, c localcluster.Cluster, at string) (pageJSON, error) {
	nodes := []string{at}
	if at == "" {
		nodes = nil
		for _, n := range answers(ctx, c).Nodes {
			if n.Status != nil {
				nodes = append(nodes, n.ID)
			}
		}
	}
	var last error = &store.Error{Code: store.Unavailable, Msg: "no node answers", Try: "kvctl cluster status"}
	for _, name := range nodes {
		admin, err := c.Admin(name)
		if err != nil {
			return pageJSON{}, err
		}
		page, err := admin.OpenPage(ctx, &kvpb.OpenPageRequest{})
		if err == nil {
			return pageJSON{name, page.GetUrl(), float64(page.GetValidNs()) / 1e6}, nil
		}
		if last = protocol.FromStatus(err); !errors.Is(last, store.Unsupported) {
			break
		}
	}
	return pageJSON{}, last
}
