package main

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

func (a *app) certCommand() *cobra.Command {
	return group("cert", "certificates for nodes and clients", a.certCACommand(), a.certIssueCommand(true), a.certIssueCommand(false), a.certShowCommand(), a.certRotateCommand())
}

func (a *app) certCACommand() *cobra.Command {
	cluster := ""
	cmd := &cobra.Command{
		Use: "ca DIR", Short: "create the CA of a cluster, which issues all its certificates", Args: takes(1, 1),
		Example: `  kvctl cert ca ./ca
  kvctl cert ca ./next-ca --cluster 5f2a90c41b7d4e0c9a3d6b1f8e7c2d40`,
		RunE: func(_ *cobra.Command, args []string) error {
			if err := certs.CreateCAFor(cmp.Or(cluster, certs.NewCluster()), args[0]); err != nil {
				return err
			}
			return a.showCert(args[0], "Keep "+certs.CAKeyFile+" secret, and off the machines of the nodes: whoever has it can issue certificates.")
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "", "ID of the cluster, if it exists already, as kvctl cert show or kvctl cluster status --seeds prints it (default: a new one)")
	return cmd
}

func (a *app) certIssueCommand(node bool) *cobra.Command {
	kind, example := "client", `  kvctl cert client alice --ca ./ca --out ./alice
  kvctl get orders/42 --seeds 10.0.0.1:7400 --certs ./alice`
	if node {
		kind, example = "node", `  kvctl cert node n1 --ca ./ca --out ./n1
  kvnode --id n1 --data DIR --listen 10.0.0.1:7400 --gossip 10.0.0.1:7401 --certs ./n1 --new-cluster`
	}
	var ca, out string
	var hosts []string
	var days int
	cmd := &cobra.Command{
		Use: kind + " NAME", Short: "issue the certificate of a " + kind, Args: takes(1, 1), Example: example,
		RunE: func(_ *cobra.Command, args []string) error {
			if ca == "" || out == "" {
				return &store.Error{Code: store.Invalid, Msg: "the directory of the CA and the one to write are missing", Try: "--ca DIR --out DIR"}
			}
			if days < 1 {
				return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a certificate for %d days", days), Try: "--days 365"}
			}
			if err := certs.Create(ca, out, certs.Issue{Name: args[0], Node: node, Hosts: hosts, Life: time.Duration(days) * 24 * time.Hour}); err != nil {
				return err
			}
			return a.showCert(out, "Copy the directory to the machine of the "+kind+". Running programs read it again when it changes.")
		},
	}
	cmd.Flags().StringVar(&ca, "ca", "", "directory of the CA, as kvctl cert ca wrote it (required)")
	cmd.Flags().StringVar(&out, "out", "", "directory to write (required)")
	cmd.Flags().IntVar(&days, "days", int(certs.DefaultLife/(24*time.Hour)), "how long the certificate is valid")
	if node {
		cmd.Flags().StringSliceVar(&hosts, "host", nil, "names and addresses of its machine, for other programs than dialkv, which check them")
	}
	return cmd
}

func (a *app) certShowCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show DIR", Short: "whose certificate is in a directory, and when it ends", Args: takes(1, 1),
		Example: `  kvctl cert show ./n1`,
		RunE:    func(_ *cobra.Command, args []string) error { return a.showCert(args[0], "") },
	}
}

// showCert describes the certificate in a directory, and prints a note below it.
func (a *app) showCert(dir, note string) error {
	info, err := certs.Show(dir)
	if err != nil {
		return err
	}
	return a.show(info, func() {
		what := info.Kind + " " + info.Name
		if info.Kind == "ca" {
			what = info.Name
		}
		fmt.Fprintf(a.out, "%s: %s, valid until %s (%d days)\n", dir, what, info.Ends.Format(time.DateOnly), int(math.Round(time.Until(info.Ends).Hours()/24)))
		if len(info.Names) > 1 {
			fmt.Fprintf(a.out, "names: %s\n", strings.Join(info.Names, ", "))
		}
		if info.Cluster != "" {
			fmt.Fprintf(a.out, "cluster: %s\n", info.Cluster)
		}
		if info.Trusted > 1 {
			fmt.Fprintf(a.out, "%d CAs are trusted\n", info.Trusted)
		}
		if note != "" {
			fmt.Fprintln(a.out, note)
		}
	})
}
