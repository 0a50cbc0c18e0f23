package protocol

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/store"
)

// CheckVersion returns Unsupported, with the upgrade step, if the nodes of a cluster of version v would misread requests.
func CheckVersion(v clusterversion.Version) error {
	if v >= clusterversion.Oldest {
		return nil
	}
	return &store.Error{
		Code: store.Unsupported,
		Msg:  fmt.Sprintf("the cluster version is below %d, so its nodes could misread the requests of this release", clusterversion.Oldest),
		Try:  "stop all nodes and start them with this release; or run 0.9.0 on all nodes, and finish the upgrade with its kvctl",
	}
}
