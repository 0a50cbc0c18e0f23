package localcluster

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/server/node"
)

// Recover plans a recovery from the named nodes, which must be down, and applies it to them.
func (m *Memory) Recover(survivors ...string) error { return recoverFrom(survivors, m.Damage) }

// Recover plans a recovery from the named nodes, which must be down, and applies it to them.
func (p *Procs) Recover(survivors ...string) error { return recoverFrom(survivors, p.Damage) }

// recoverFrom recovers a cluster. onDisk calls a function with the directory of a node that is down.
func recoverFrom(survivors []string, onDisk func(name string, do engine.Damage) (string, error)) error {
	stocks := make([]node.Stock, len(survivors))
	for i, name := range survivors {
		_, err := onDisk(name, func(disk vfs.FS, dir string) (_ string, err error) {
			stocks[i], err = node.Inspect(dir, disk)
			return "", err
		})
		if err != nil {
			return err
		}
	}
	plans, err := node.PlanRecovery(stocks)
	for i := 0; err == nil && i < len(survivors); i++ {
		_, err = onDisk(survivors[i], func(disk vfs.FS, dir string) (string, error) {
			return "", node.ApplyRecovery(dir, disk, stocks[i], plans)
		})
	}
	return err
}
