package localcluster

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// Recover plans a recovery from the named nodes, which must be down, and applies it to them.
func (m *Memory) Recover(survivors ...string) error {
	return recoverFrom(survivors, m.Damage, m.cfg.Clock)
}

// Recover plans a recovery from the named nodes, which must be down, and applies it to them.
func (p *Procs) Recover(survivors ...string) error {
	return recoverFrom(survivors, p.Damage, machineClock)
}

// PlanRecovery returns the plan that Recover would apply.
func (m *Memory) PlanRecovery(survivors ...string) ([]node.GroupPlan, error) {
	stocks, err := takeStocks(survivors, m.Damage)
	if err != nil {
		return nil, err
	}
	return node.PlanRecovery(stocks)
}

// Revisions returns the highest revision of each cp group on the named nodes, which must be down.
func (m *Memory) Revisions(names ...string) (map[store.GroupID]uint64, error) {
	return revisionsOn(names, m.Damage)
}

// Revisions returns the highest revision of each cp group on the named nodes, which must be down.
func (p *Procs) Revisions(names ...string) (map[store.GroupID]uint64, error) {
	return revisionsOn(names, p.Damage)
}

// KeyspaceIDs returns the IDs by name, from the most recent copy of the catalog on the named nodes, which must be
// down.
func (m *Memory) KeyspaceIDs(names ...string) (map[string]uint64, error) {
	return keyspaceIDsOn(names, m.Damage)
}

// KeyspaceIDs returns the IDs by name, from the most recent copy of the catalog on the named nodes, which must be
// down.
func (p *Procs) KeyspaceIDs(names ...string) (map[string]uint64, error) {
	return keyspaceIDsOn(names, p.Damage)
}

// diskAccess calls a function with the directory of a node that is down.
type diskAccess func(name string, do engine.Damage) (string, error)

func revisionsOn(names []string, onDisk diskAccess) (map[store.GroupID]uint64, error) {
	stocks, err := takeStocks(names, onDisk)
	revisions := make(map[store.GroupID]uint64)
	for _, stock := range stocks {
		for _, held := range stock.Groups {
			revisions[held.Group] = max(revisions[held.Group], held.Revision)
		}
	}
	return revisions, err
}

func keyspaceIDsOn(names []string, onDisk diskAccess) (map[string]uint64, error) {
	stocks, err := takeStocks(names, onDisk)
	var newest uint64
	var placed []node.PlacedGroup
	for _, stock := range stocks {
		for _, held := range stock.Groups {
			if held.Group == contract.CatalogGroup && held.Revision > newest {
				newest, placed = held.Revision, stock.Placed
			}
		}
	}
	ids := make(map[string]uint64)
	for _, g := range placed {
		ids[g.Keyspace] = g.Group.Keyspace
	}
	return ids, err
}

func takeStocks(names []string, onDisk diskAccess) ([]node.Stock, error) {
	stocks := make([]node.Stock, len(names))
	for i, name := range names {
		_, err := onDisk(name, func(disk vfs.FS, dir string) (_ string, err error) {
			stocks[i], err = node.Inspect(dir, disk)
			return "", err
		})
		if err != nil {
			return nil, err
		}
	}
	return stocks, nil
}

func recoverFrom(survivors []string, onDisk diskAccess, clockOf func(name string) func() time.Time) error {
	stocks, err := takeStocks(survivors, onDisk)
	if err != nil {
		return err
	}
	plans, err := node.PlanRecovery(stocks)
	for i := 0; err == nil && i < len(survivors); i++ {
		_, err = onDisk(survivors[i], func(disk vfs.FS, dir string) (string, error) {
			return "", node.ApplyRecovery(dir, disk, clockOf(survivors[i]), stocks[i], plans)
		})
	}
	return err
}
