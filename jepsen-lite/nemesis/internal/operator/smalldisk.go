package operator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// bulkKeyspace has more data than fits on a small disk. No checker reads it.
const bulkKeyspace = "bulk"

// The sizes of a small disk and of the data in bulkKeyspace, and how long the cluster gets to fill the disk.
const (
	smallDiskBytes        = 4 << 20
	bulkValues, bulkBytes = 96, 64 << 10
	fillTime              = 5 * time.Second
)

// smallDisk is the one small disk of a run.
type smallDisk struct {
	mu       sync.Mutex
	node     string // "" until the event has happened
	enlarged bool
	filled   bool // by a copy of bulkKeyspace
}

// addSmallDisk adds a node with a small disk, and asks for a replica of bulkKeyspace on every node.
func (o *Operator) addSmallDisk(ctx context.Context, r *rand.Rand) {
	d, node := &o.disk, o.machines.newName()
	d.mu.Lock()
	first := d.node == ""
	if first {
		d.node = node
	}
	d.mu.Unlock()
	if !first || o.createBulk(ctx, r) != nil {
		return
	}
	o.cfg.Progress("%s gets a small disk", node)
	o.cluster.SetDiskSize(node, smallDiskBytes)
	_ = o.kvctl(ctx, "cluster add %s --timeout 10s", node)
	_ = o.kvctl(ctx, "keyspace alter %s --replicas %d --timeout 1s", bulkKeyspace, len(o.cluster.Nodes()))
	_ = sleep.For(ctx, fillTime)
	// The writes of the load may fill the disk, too.
	bulk, _ := stateOf(ctx, o.cluster).Keyspace(bulkKeyspace)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.filled = o.cluster.DiskOverflows(node) > 0 && slices.Contains(bulk.Group(0).Members, node)
}

// createBulk creates and fills bulkKeyspace, with values that cannot be compressed.
func (o *Operator) createBulk(ctx context.Context, r *rand.Rand) error {
	err := o.kvctl(ctx, "keyspace create %s --mode %s --replicas 1 --timeout 5s", bulkKeyspace, pick(r, []string{"cp", "ap"}))
	if err != nil {
		return err
	}
	c, err := o.cluster.Client(ctx, "")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	random, value := rand.NewChaCha8([32]byte{byte(r.Uint32())}), make([]byte, bulkBytes)
	for i := 0; err == nil && i < bulkValues; i++ {
		_, _ = random.Read(value) // never fails
		_, err = c.Keyspace(bulkKeyspace).Put(ctx, fmt.Sprint(i), value)
	}
	return err
}

// makeRoom enlarges the small disk. It returns errImpossible if no disk is small.
func (o *Operator) makeRoom() error {
	d := &o.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.node == "" || d.enlarged {
		return errImpossible
	}
	o.cfg.Progress("the disk of %s is enlarged", d.node)
	o.cluster.SetDiskSize(d.node, 1<<30)
	d.enlarged = true
	return nil
}

// violation returns a Violation if the copy of a replica has filled the disk, and otherwise nil.
func (d *smallDisk) violation() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.filled {
		return Violation("the copy of a replica has filled the disk of " + d.node)
	}
	return nil
}
