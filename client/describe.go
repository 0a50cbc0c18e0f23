package client

import (
	"cmp"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// describe notes in a non-nil error which call the application has made. A call that consists of others
// replaces their description.
func (k *Keyspace) describe(err *error, call store.Call) {
	if *err == nil || k.name == contract.CatalogName {
		return
	}
	e := storeerr.Copy(*err)
	call.At = k.c.cfg.At
	if k.c.local != nil {
		call.At = k.c.local.Node()
	}
	e.Keyspace, e.Call = cmp.Or(e.Keyspace, k.name), call
	if call.Write {
		hint.ForWrite(e)
	}
	*err = e
}

// describeRead is describe for a query.
func (k *Keyspace) describeRead(err *error, q *store.Query) {
	if *err == nil {
		return
	}
	call := store.Call{Name: opOf(q), Key: q.Key}
	if q.Scan() {
		call.Key = keyOrPrefix("", q.Prefix)
	}
	if q.Level != store.LevelDefault {
		call.Name = q.Level.String() + " " + call.Name
	}
	k.describe(err, call)
}

func keyOrPrefix(key, prefix string) string {
	if prefix != "" {
		return prefix + "*"
	}
	return key
}
