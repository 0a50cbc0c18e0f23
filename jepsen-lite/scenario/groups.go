package scenario

import (
	"cmp"
	"fmt"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// maxGroups limits the groups of a keyspace.
const maxGroups = 256

// keyspaces returns the keyspaces of the run, without IDs and placement. suffix is part of their names.
func (o Options) keyspaces(suffix string) []shard.Keyspace {
	keyspaces := workload.Keyspaces(o.Load.Workload, suffix)
	if s := o.Load.Setting; s != nil {
		keyspaces[0].Mode, keyspaces[0].Groups = s.Mode, 1
		if s.Mode == store.AP {
			keyspaces[0].Policy = store.LWW
		}
	}
	if o.Beside != "" {
		keyspaces = append(keyspaces, workload.Keyspaces(o.Beside, suffix+besideSuffix)...)
	}
	for i := range keyspaces {
		keyspaces[i].Groups = cmp.Or(o.Groups, keyspaces[i].Groups)
	}
	if o.migrates() {
		keyspaces = append(keyspaces, workload.Keyspaces(workload.Journal, suffix+journalSuffix)...)
	}
	return keyspaces
}

// checkGroups returns Invalid if the cluster could not create the keyspaces.
func (o Options) checkGroups() error {
	if o.Groups > maxGroups {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--groups %d is out of range: a keyspace has 1 to %d groups", o.Groups, maxGroups), Try: "--groups 3"}
	}
	return nil
}
