package nemesis

import (
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// ClientLinks is a cluster whose clients have their own links to its nodes.
type ClientLinks interface {
	// SetClientFaults replaces the rules of these links, and no others. The rules name the clients
	// link.Client; nil heals.
	SetClientFaults(rules []link.Rule) error
	// HeldOfClients returns how many reads, writes and dials of clients were held back so far.
	HeldOfClients() uint64
}

// Outside is an alias of ClientLinks.
//
// Deprecated: Use ClientLinks.
type Outside = ClientLinks

// clientCut cuts the links between clients and some nodes. The nodes still hear each other, so none
// is considered failed, and the clients have to detect the cut themselves.
func (n *nemesis) clientCut(nodes []string) fault {
	outside, client := n.cluster.(ClientLinks), []string{link.Client}
	before := outside.HeldOfClients()
	return fault{
		detail:    link.FormatPartition([]string{"clients"}, nodes),
		counts:    true,
		extension: maxQuiet,
		begin: func(context.Context) error {
			return outside.SetClientFaults(slices.Concat(between(client, nodes), between(nodes, client)))
		},
		effect: func(context.Context) string {
			held := outside.HeldOfClients()
			if held == before {
				return ""
			}
			return fmt.Sprintf("%d reads, writes and dials of clients were held", held-before)
		},
		heal: func(ctx context.Context) error {
			if err := outside.SetClientFaults(nil); err != nil {
				return err
			}
			held := outside.HeldOfClients()
			if err := sleep.For(ctx, 4*pollInterval); err != nil {
				return err
			}
			if outside.HeldOfClients() != held {
				return unhealed("links of clients still hold traffic back")
			}
			return nil
		},
	}
}
