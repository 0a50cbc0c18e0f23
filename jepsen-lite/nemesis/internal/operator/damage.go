package operator

import (
	"context"
	"errors"
	"math/rand/v2"
	"path"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/dirdamage"
)

// damage stops a node, damages one file or folder of its directory, and starts it again. The node may refuse to run,
// and the repair then replaces it. If it runs, the checkers judge what it serves.
//
// The node is not killed, because a power cut can hide damage to the end of a log.
func (o *Operator) damage(ctx context.Context, r *rand.Rand) {
	node := o.anyNode(r)
	var earlier dirdamage.Image
	copied := o.whileStopped(ctx, node, func(disk vfs.FS, dir string) (err error) {
		earlier, err = dirdamage.Read(disk, dir)
		return err
	})
	if !copied || sleep.For(ctx, between(r, time.Second, 3*time.Second)) != nil {
		return
	}
	var d dirdamage.Damage
	o.whileStopped(ctx, node, func(disk vfs.FS, dir string) error {
		image, err := dirdamage.Read(disk, dir)
		if err != nil {
			return err
		}
		all := dirdamage.All(image, map[string]dirdamage.Image{"replaced from an earlier run": earlier}, "")
		// The faults unmounted and backup replace the whole directory.
		d = pick(r, slices.DeleteFunc(all, func(d dirdamage.Damage) bool { return d.Path == "/" }))
		o.cfg.Progress("%s is damaged: %s %s", node, d.Path, d.Kind)
		return errors.Join(d.Result.Replace(disk, dir, d.Path), dirdamage.Sync(disk, dir))
	})
	// A flipped bit in a block of data is noticed when that is read, which may be long after the repair. So such a
	// node serves for some seconds, and then its disk fails.
	inData := d.FlipsBit() && slices.Contains([]string{".sst", ".blob"}, path.Ext(d.Path))
	if inData && sleep.For(ctx, between(r, time.Second, 5*time.Second)) == nil {
		o.machines.lose(ctx, node)
	}
}

// whileStopped stops a node, calls do with its directory, and starts it again. It reports whether do has succeeded.
// It spares the last member of the catalog.
func (o *Operator) whileStopped(ctx context.Context, node string, do func(disk vfs.FS, dir string) error) (done bool) {
	m := o.machines
	m.withPower(func() {
		if m.canSpare(node) && m.stop(ctx, node) == nil {
			_, err := o.cluster.Damage(node, func(disk vfs.FS, dir string) (string, error) { return "", do(disk, dir) })
			done = err == nil
		}
	})
	if o.cluster.Ended(node) != nil {
		_ = m.start(ctx, node) // the repair sees that it has ended
	}
	return done
}
