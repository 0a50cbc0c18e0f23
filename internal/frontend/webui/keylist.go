package webui

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// This file lists keyspaces and keys for the browser of keys.

const (
	listSize    = 100              // entries on a page
	listTimeout = 10 * time.Second // to read a page
	listWait    = 10 * time.Second // for a change of a page that the browser has
)

// listedKeyspace is a keyspace in the browser of keys.
type listedKeyspace struct {
	Name     string `json:"name"`
	Mode     string `json:"mode"`
	Conflict string `json:"conflict,omitempty"`
}

// listKeyspaces returns the user, and the keyspaces in which the user may read a key.
func (p *Page) listKeyspaces(r *http.Request, _ struct{}) (any, error) {
	t, err := p.fetchTopology(r.Context())
	if err != nil {
		return nil, err
	}
	list := []listedKeyspace{}
	for _, k := range t.Keyspaces {
		if k.ID != contract.CatalogKeyspace && !backup.IsStaging(k.Name) && len(rightsOf(r).Readable(k.Origin())) > 0 {
			list = append(list, listedKeyspace{k.Name, k.Mode.String(), policyOf(k)})
		}
	}
	return map[string]any{"user": protocol.UserOf(r.Context()), "keyspaces": list}, nil
}

// listRequest asks for a page of the keys and folders directly below a prefix.
type listRequest struct {
	Keyspace string `json:"keyspace"`
	Prefix   string `json:"prefix"`
	After    string `json:"after"` // the last entry of the page before
	Known    string `json:"known"` // the Digest of an earlier answer, to wait until the page may have changed
}

// listing is a page of keys and folders.
type listing struct {
	Entries []listEntry `json:"entries"`
	More    bool        `json:"more"`
	Stale   bool        `json:"stale"`          // it was read at level eventual, because the default level failed
	Granted bool        `json:"granted"`        // the entries are the prefixes that the user may read
	From    []string    `json:"from,omitempty"` // the nodes whose replicas were read
	Digest  string      `json:"digest"`
	TookMS  float64     `json:"took_ms"` // to read it, without the wait
}

type listEntry struct {
	Key    string `json:"key"`
	Folder bool   `json:"folder,omitempty"`
}

// listKeys returns a page of keys. If the browser has that page already, it first waits for a write below
// the prefix, for listWait at most.
func (p *Page) listKeys(r *http.Request, in listRequest) (any, error) {
	ctx := r.Context()
	k, err := p.currentKeyspace(ctx, in.Keyspace)
	if err != nil {
		return nil, err
	}
	if granted := grantedBelow(rightsOf(r).Readable(k.Origin()), in.Prefix); len(granted) > 0 {
		return listing{Entries: granted, Granted: true}, nil
	}
	c, err := p.clients.at(ctx, "")
	if err != nil {
		return nil, err
	}
	keyspace, session := c.Keyspace(k.Name), client.In(c.NewSession())
	var changes *client.Watch
	if in.Known != "" {
		select {
		case p.waits <- struct{}{}:
			defer func() { <-p.waits }()
			// The watch begins before the read, so that no change falls between them. Without one the browser polls.
			q := store.WatchQuery{Prefix: in.Prefix, All: in.Prefix == ""}
			if changes, err = keyspace.Watch(ctx, q, session, client.WithTimeout(defaultTimeout)); err == nil {
				defer changes.Close()
			}
		default:
		}
	}
	l, err := readListing(ctx, keyspace, in, session)
	if err != nil || changes == nil || l.Stale || l.Digest != in.Known {
		return l, err
	}
	waiting, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	if _, ended := changes.Next(waiting); ended == nil {
		changes.Close()
		return readListing(ctx, keyspace, in, session)
	}
	return l, nil
}

// grantedBelow returns the readable prefixes that are longer than prefix and begin with it, as folders. A
// user who has such a prefix may not scan the shorter one.
func grantedBelow(readable []string, prefix string) (folders []listEntry) {
	for _, p := range readable {
		if p != prefix && strings.HasPrefix(p, prefix) {
			folders = append(folders, listEntry{Key: p, Folder: true})
		}
	}
	return folders
}

// readListing reads a page at the default level of the keyspace or, if that is not available, at level eventual.
func readListing(ctx context.Context, k *client.Keyspace, in listRequest, session client.Option) (listing, error) {
	ctx, cancel := deadline.WithSoft(protocol.WithSoftTimeouts(ctx), listTimeout)
	defer cancel()
	began, each := time.Now(), client.WithTimeout(defaultTimeout)
	l, err := readEntries(ctx, k, in, session, each)
	if errors.Is(err, store.Unavailable) || errors.Is(err, store.SessionUnreachable) {
		l, err = readEntries(ctx, k, in, session, each, client.At(store.Eventual))
		l.Stale = true
	}
	l.Digest = fmt.Sprintf("%x", sha256.Sum256(encode([]any{l.Entries, l.More, l.Stale})))
	l.TookMS = time.Since(began).Seconds() * 1000
	return l, err
}

func readEntries(ctx context.Context, k *client.Keyspace, in listRequest, opts ...client.Option) (listing, error) {
	l := listing{Entries: []listEntry{}}
	served := func(nodes []string) {
		l.From = append(l.From, nodes...)
		slices.Sort(l.From)
		l.From = slices.Compact(l.From)
	}
	for e, err := range browse.LevelWithNodes(ctx, k, in.Prefix, in.After, served, opts...) {
		if err != nil {
			return listing{}, err
		}
		if l.More = len(l.Entries) == listSize; l.More {
			break
		}
		l.Entries = append(l.Entries, listEntry{e.Key, e.Folder})
	}
	return l, nil
}
