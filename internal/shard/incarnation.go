package shard

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
)

// FirstEpoch is the epoch of a cluster whose ID is random, and of data directories that record none.
const FirstEpoch = 1

// Incarnation identifies a cluster from its first start to its end. The ID alone does not, because a
// cluster that is rebuilt with the same certificates has the same ID. Keyspace IDs, revisions and
// tokens mean nothing in another incarnation.
type Incarnation struct {
	Cluster string
	Epoch   uint64
}

// Incarnation returns the cluster that the topology describes.
func (t Topology) Incarnation() Incarnation { return Incarnation{t.Cluster, t.Epoch} }

func (i Incarnation) String() string { return i.Cluster + "." + strconv.FormatUint(i.Epoch, 10) }

// ParseIncarnation reverses String.
func ParseIncarnation(s string) (_ Incarnation, ok bool) {
	cluster, number, _ := strings.Cut(s, ".")
	epoch, err := strconv.ParseUint(number, 10, 64)
	return Incarnation{cluster, epoch}, err == nil
}

// Versus says how i differs from the expected incarnation, as in "the node belongs to ...".
func (i Incarnation) Versus(expected Incarnation) string {
	if i.Cluster == expected.Cluster {
		return fmt.Sprintf("epoch %d of cluster %s, not epoch %d", i.Epoch, format.ID(i.Cluster), expected.Epoch)
	}
	return fmt.Sprintf("cluster %s, not %s", format.ID(i.Cluster), format.ID(expected.Cluster))
}
