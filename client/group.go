package client

import (
	"cmp"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// groupOf returns the group that holds all keys of the command and its lease, or the group that the
// options give a command without a key.
func groupOf(ks shard.Keyspace, c store.Command, o options) (store.GroupID, error) {
	first, other := "", ""
	c.Keys(func(key string) bool {
		first = cmp.Or(first, key)
		if ks.Shard(key) != ks.Shard(first) {
			other = key
		}
		return other == ""
	})
	lease, place := o.write.lease, o.write.place
	switch {
	case other != "":
		return store.GroupID{}, apart(first, other)
	case first == "" && place != "":
		return ks.Group(place), nil
	case first == "":
		list, err := shards(ks, "", o.shard)
		if err == nil && len(list) > 1 {
			err = invalid(
				fmt.Sprintf("keyspace %q has %d groups, and a lease is of one of them", ks.Name, ks.Groups),
				"the key, or the {tag}, of what will be attached to it")
		}
		if err != nil {
			return store.GroupID{}, err
		}
		return store.GroupID{Keyspace: ks.ID, Shard: list[0]}, nil
	case o.shard != nil:
		return store.GroupID{}, invalid("a write goes to the group of its key", "client.InGroup with a range")
	case lease != nil && lease.k.name != ks.Name:
		return store.GroupID{}, invalid(fmt.Sprintf("the lease is of keyspace %q, not of %q", lease.k.name, ks.Name), "a lease of the key's keyspace")
	case lease != nil && lease.k.replacedBy(ks):
		return store.GroupID{}, leaseOfDeleted()
	case lease != nil && ks.Groups > 1 && (lease.key == "" || ks.Shard(lease.key) != ks.Shard(first)):
		return store.GroupID{}, apart(lease.key, first) // there its ID would mean another lease, or none
	}
	return ks.Group(first), nil
}

func leaseOfDeleted() error {
	return &store.Error{Code: store.NotFound, Msg: "the lease has ended with its keyspace, and another keyspace has the name now", Try: "a new lease"}
}

func hasKey(c store.Command) (has bool) {
	c.Keys(func(string) bool { has = true; return false })
	return has
}

func apart(key, other string) error {
	return invalid(fmt.Sprintf("%.60q and %.60q are not in the same group", key, other),
		"keys that share a {tag}: only what stands in the braces decides, as in {u42}/cart and {u42}/name")
}

// shards returns the shards of a range: only, if it is not nil, the one of the prefix's {tag}, or
// all.
func shards(ks shard.Keyspace, prefix string, only *uint32) ([]uint32, error) {
	switch {
	case only != nil && *only >= ks.Groups:
		return nil, invalid(fmt.Sprintf("keyspace %q has %d groups, there is no shard %d", ks.Name, ks.Groups, *only), "")
	case only != nil && shard.Tagged(prefix) && ks.Shard(prefix) != *only:
		return nil, invalid(fmt.Sprintf("the keys with prefix %.60q are in shard %d, not %d", prefix, ks.Shard(prefix), *only), "")
	case only != nil:
		return []uint32{*only}, nil
	case shard.Tagged(prefix):
		return []uint32{ks.Shard(prefix)}, nil
	}
	all := make([]uint32, ks.Groups)
	for i := range all {
		all[i] = uint32(i)
	}
	return all, nil
}

// oneShard returns the shard of a query for a key or for one page of a range.
func oneShard(ks shard.Keyspace, q store.Query, only *uint32) (uint32, error) {
	if !q.Scan() {
		return ks.Shard(q.Key), nil
	}
	list, err := shards(ks, q.Prefix, only)
	if err == nil && len(list) > 1 {
		err = &store.Error{
			Code: store.Unsupported, Op: "scan", Msg: fmt.Sprintf("a page is of one group, the keyspace has %d", ks.Groups),
			Try: "Scan, which merges them, InGroup, or a prefix with a {tag}",
		}
	}
	if err != nil {
		return 0, err
	}
	return list[0], nil
}

// parallel runs f for 0 to n-1 at the same time, and returns the first error.
func parallel(n int, f func(i int) error) error {
	var all errgroup.Group
	for i := range n {
		all.Go(func() error { return f(i) })
	}
	return all.Wait()
}
