package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/internal/backupcheck"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

// loadWithBackups runs the load and, if the options ask for it, saves backups meanwhile. It returns nil
// for a run without backups.
func (r *run) loadWithBackups(ctx context.Context, n *findings) (*backupcheck.Check, error) {
	if !r.Backups {
		return nil, r.load(ctx, n)
	}
	cfg := backupcheck.Config{
		Suffix: suffix(), Replicas: uint32(cmp.Or(r.Replicas, len(r.cluster.Nodes()))), Duration: r.Load.Duration, Timeout: r.Load.Timeout,
		Durability: r.Durability, Lossy: r.losesUnsynced() || r.wipes(), Recovers: slices.Contains(r.Faults, nemesis.RecoverLossy),
	}
	for _, k := range r.keyspaces {
		cfg.Others = append(cfg.Others, k.Name)
	}
	r.progress("creating the keyspaces by which backups are checked")
	backups, err := backupcheck.Start(ctx, r.cluster, cfg)
	if err != nil {
		return nil, err
	}
	saving, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- backups.Run(saving) }()
	err = r.load(ctx, n)
	stop()
	return backups, cmp.Or(err, <-ended)
}

// judgeBackups restores the backups of the run and records the verdict on them.
func (r *run) judgeBackups(ctx context.Context, backups *backupcheck.Check, n *findings) error {
	r.progress("restoring the backups")
	for _, f := range n.faults.Done {
		if f.Fault == nemesis.RecoverLossy && n.faults.Wrong == "" { // otherwise the list may be incomplete
			backups.NoteRecovery(f.Began, f.Began.Add(f.Held))
		}
	}
	result, err := backups.Judge(ctx)
	if err != nil {
		return fmt.Errorf("check the backups: %w", err)
	}
	n.backups = &result
	return nil
}
