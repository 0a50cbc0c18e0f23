package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/backup"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/security/auth"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// view is one state of the catalog. It shares each of its four parts with the view before, unless that part has changed.
type view struct {
	layout
	closed map[store.GroupID][]Closure
	access *auth.Table
	floor  *Floor

	next chan struct{} // closed when there is a newer view that differs in more than the floor
}

// layout has the nodes, the keyspaces and the settings of the cluster.
type layout struct {
	// records has the encoded records by key. They refer to each other, so all are decoded when one changes.
	records map[string][]byte

	shard.Topology
	removed []string // names of the nodes that are out
	gossip  GossipKeys
	signing *token.SigningKey
	step    clusterversion.Step   // of which Topology.Version is the version
	paused  bool                  // balancing is paused
	backup  time.Time             // when the last recorded backup began; zero without a record
	gates   map[uint64]logpb.Gate // by keyspace
	origins map[uint64]bool       // of all keyspaces

	defaultName string // as recorded: see DefaultKeyspace
}

func emptyView() *view {
	return &view{
		layout: layout{records: make(map[string][]byte), step: clusterversion.First.Step()},
		closed: make(map[store.GroupID][]Closure), access: new(auth.Table), floor: newFloor(nil, nil, token.Deps{}),
		next: make(chan struct{}),
	}
}

// advance returns the current view. It reads all records only if the replica no longer has the changes since the last view.
func (c *Catalog) advance(ctx context.Context) (*view, error) {
	v := *c.view.Load()
	if v.Revision == 0 {
		return load(ctx, c.local.Read, store.Query{})
	}
	changes, current, err := c.local.ChangesAfter(ctx, v.floor.state())
	if err != nil {
		return load(ctx, c.local.Read, store.Query{})
	}
	last := make(map[string]store.Event) // of each key outside the floor
	for _, change := range changes {
		for _, e := range change.Events {
			if !strings.HasPrefix(e.Key, floorPrefix) {
				last[e.Key] = e
			}
		}
	}
	if len(last) > 0 {
		v.next = make(chan struct{})
		if v.closed, err = applyToClosures(v.closed, changes); err != nil {
			return nil, err
		}
		if err := v.apply(last); err != nil {
			return nil, err
		}
	}
	if v.floor, err = v.floor.apply(changes, current); err != nil {
		return nil, err
	}
	v.Revision = v.floor.at.Revision
	return &v, nil
}

// apply replaces the users, the roles and the layout by those after the events. It ignores closures.
func (v *view) apply(events map[string]store.Event) (err error) {
	users, roles := make(map[string]*auth.User), make(map[string]*auth.Role)
	var others []store.Event
	for key, e := range events {
		switch {
		case strings.HasPrefix(key, closedPrefix):
		case strings.HasPrefix(key, userPrefix):
			users[key[len(userPrefix):]], err = decodeEvent(e, decodeUser)
		case strings.HasPrefix(key, rolePrefix):
			roles[key[len(rolePrefix):]], err = decodeEvent(e, decodeRole)
		default:
			others = append(others, e)
		}
		if err != nil {
			return fmt.Errorf("catalog: %s: %w", key, err)
		}
	}
	v.access = v.access.WithUsers(users).WithRoles(roles)
	if len(others) > 0 {
		v.layout, err = v.layout.with(others)
	}
	return err
}

// decodeEvent returns the record that an event has stored, or nil if it has deleted one.
func decodeEvent[R any](e store.Event, decode func([]byte) (R, error)) (*R, error) {
	if e.Deleted {
		return nil, nil
	}
	record, err := decode(e.Value)
	return &record, err
}

// ReadFunc reads from one replica of the catalog.
type ReadFunc func(context.Context, store.Query) (store.Page, error)

// load returns the view of the records that a scan finds.
func load(ctx context.Context, read ReadFunc, q store.Query) (*view, error) {
	v := emptyView()
	var floor []floorRecord
	var first store.Page
	q.Level, q.Limit = store.Eventual, store.MaxPage
	for more := true; more; more = q.Page != "" {
		page, err := read(ctx, q)
		if err != nil {
			return nil, err
		}
		events := make(map[string]store.Event)
		for _, item := range page.Items {
			switch value := item.Values[0]; {
			case strings.HasPrefix(item.Key, closedPrefix): // in the order of keys, which is that of numbers
				var c Closure
				c, err = decodeClosure(item)
				v.closed[c.Group] = append(v.closed[c.Group], c)
			case strings.HasPrefix(item.Key, floorPrefix):
				var deps token.Deps
				deps, err = token.DecodeParts(value)
				floor = append(floor, floorRecord{item.Key, item.Created, item.Revision, len(value), deps})
			default:
				events[item.Key] = store.Event{Key: item.Key, Value: value}
			}
			if err != nil {
				return nil, fmt.Errorf("catalog: %s: %w", item.Key, err)
			}
		}
		if err := v.apply(events); err != nil {
			return nil, err
		}
		if q.Page == "" {
			first = page
		}
		q.Page = page.Next
	}
	v.Version, v.Revision = v.step.Version(), first.Revision
	slices.SortFunc(floor, func(a, b floorRecord) int { return cmp.Compare(a.created, b.created) })
	v.floor = newFloor(first.Entry, floor, joinRecords(floor))
	return v, nil
}

// with returns the layout after some events, without its revision.
func (l *layout) with(events []store.Event) (layout, error) {
	next := layout{records: maps.Clone(l.records), step: clusterversion.First.Step(), origins: make(map[uint64]bool)}
	for _, e := range events {
		if e.Deleted {
			delete(next.records, e.Key)
		} else {
			next.records[e.Key] = slices.Clone(e.Value) // the value may be part of a larger buffer
		}
	}
	for _, key := range slices.Sorted(maps.Keys(next.records)) {
		if err := next.add(key, next.records[key]); err != nil {
			return next, fmt.Errorf("catalog: %s: %w", key, err)
		}
	}
	next.Version = next.step.Version()
	next.deriveGates()
	return next, nil
}

// add decodes one record.
func (l *layout) add(key string, value []byte) error {
	switch {
	case key == gossipKey:
		g, err := decodeGossip(value)
		l.gossip = g
		return err
	case key == signingKey && len(value) == len(l.signing):
		l.signing = (*token.SigningKey)(value)
	case key == stepKey:
		step, err := decodeStep(value)
		l.step = step
		return err
	case key == defaultKey:
		l.defaultName = string(value)
	case key == pausedKey:
		l.paused = true
	case key == lastBackupKey:
		l.backup = decodeLastBackup(value)
	case strings.HasPrefix(key, nodePrefix):
		n, err := decodeNode(value)
		if n.State == shard.Removed {
			l.removed = append(l.removed, n.Name)
		} else {
			l.Nodes = append(l.Nodes, n)
		}
		return err
	case strings.HasPrefix(key, keyspacePrefix):
		k, err := decodeKeyspace(value)
		k.FromBackup = backup.IsStaging(k.Name) && k.Migration == nil
		l.Keyspaces = append(l.Keyspaces, k)
		l.origins[k.Origin()] = true
		return err
	case strings.HasPrefix(key, restoredPrefix): // these keys follow those of the keyspaces
		l.noteRestored(string(value))
	}
	return nil
}
