package webui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// editTimeout limits the read and the write of an edit together.
const editTimeout = 5 * time.Second

// editRequest is a write of the browser of keys.
type editRequest struct {
	Do       string `json:"do"` // put, delete or increment
	Keyspace string `json:"keyspace"`
	Key      string `json:"key"`
	Field    string `json:"field"`   // the member of a set or the field of a map; "" for the whole key
	Value    []byte `json:"value"`   // of an increment: the amount, in decimal
	Version  string `json:"version"` // of the key as the user has seen it: see versionOf
	At       string `json:"at"`      // ap: the replica at which the user has seen it
}

// editReply is the result of an edit. The code of its error is Conflict if the key has changed.
type editReply struct {
	Error *failure `json:"error,omitempty"`
}

var errKeyChanged = &store.Error{Code: store.Conflict, Msg: "the key has changed since it was read", Try: "read it again"}

// editKey writes a key if it still has the version of the request. If the store rejects the write, that is
// a result and not an error. The checkers take the write for that of another client.
func (p *Page) editKey(r *http.Request, in editRequest) (any, error) {
	if !slices.Contains([]string{"put", "delete", "increment"}, in.Do) {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("unknown action %.40q in the field do", in.Do), Try: "put, delete or increment"}
	}
	if err := cmp.Or(contract.CheckKey(in.Key), contract.CheckValue(in.Value)); err != nil {
		return nil, err
	}
	if in.At != "" && !slices.Contains(p.cfg.Cluster.Nodes(), in.At) {
		return nil, noNode(in.At, p.cfg.Cluster.Nodes())
	}
	ctx, cancel := deadline.WithSoft(r.Context(), editTimeout)
	defer cancel()
	k, err := p.currentKeyspace(ctx, in.Keyspace)
	if err != nil {
		return nil, err
	}
	if in.Field != "" && !k.Policy.Fields() || in.Do == "increment" && k.Policy != store.Counter {
		return nil, &store.Error{Code: store.Unsupported, Keyspace: k.Name, Msg: "the web UI edits fields only of sets and maps, and increments only counters", Try: "a put of the whole value"}
	}
	if in.Do == "put" && k.Policy.Fields() {
		if err := contract.CheckField(in.Field); err != nil {
			return nil, err
		}
	}
	if k.Mode == store.CP {
		in.At = "" // the condition holds at every node, and this one may be cut off
	}
	c, err := p.clients.at(ctx, in.At)
	if err != nil {
		return nil, err
	}
	if err = in.apply(ctx, c, k); errors.Is(err, errKeyChanged) {
		err = errKeyChanged
	}
	if err != nil {
		return editReply{failureOf(err)}, nil
	}
	return editReply{}, nil
}

// apply does the edit. On cp the write is conditional. On ap the version is compared at one replica just
// before the write, and the policy of the keyspace resolves writes that this replica has not seen.
func (in editRequest) apply(ctx context.Context, c *client.Client, ks shard.Keyspace) error {
	k, session := c.Keyspace(ks.Name), client.In(c.NewSession())
	if in.Do == "increment" { // it overwrites nothing, so the version does not matter
		amount, err := strconv.ParseInt(string(in.Value), 10, 64)
		if err != nil {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the amount %.40q is not a 64-bit integer", in.Value), Try: "1, or -1"}
		}
		_, _, err = k.Increment(ctx, in.Key, amount, session)
		return err
	}
	if ks.Policy != store.Counter && !ks.Policy.Fields() {
		_, err := k.Update(ctx, in.Key, in.replace, session) // keeps the TTL or the lease
		return err
	}
	item, err := k.Get(ctx, in.Key, session)
	if err != nil {
		return err
	}
	switch value, err := in.replace(item); {
	case errors.Is(err, client.ErrDeleteKey):
		_, err = k.Write(ctx, store.Command{Op: store.Delete, Key: in.Key, Field: in.Field}, session)
		return err
	case err != nil:
		return err
	default:
		_, err = k.Write(ctx, store.Command{Op: store.Put, Key: in.Key, Field: in.Field, Value: value, TTL: fieldTTL(item, in.Field)}, session)
		return err
	}
}

// replace returns the value that replaces item, client.ErrDeleteKey or errKeyChanged.
func (in editRequest) replace(item client.Item) ([]byte, error) {
	switch {
	case versionOf(item.Proof.Group.Keyspace, item.Revision, item.Fields, item.Values) != in.Version:
		return nil, errKeyChanged
	case in.Do == "delete":
		return nil, client.ErrDeleteKey
	}
	return in.Value, nil
}

// fieldTTL returns the TTL that is left of a member of a set or a field of a map, or 0.
func fieldTTL(item client.Item, field string) time.Duration {
	i := slices.Index(item.Fields, field)
	if item.Fields == nil {
		i = slices.IndexFunc(item.Values, func(member []byte) bool { return string(member) == field })
	}
	if i < 0 || i >= len(item.Remaining) {
		return 0
	}
	return item.Remaining[i]
}
