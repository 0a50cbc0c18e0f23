package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

func (c *call) describe() (any, error) {
	c.send(http.StatusOK, "application/yaml", Document)
	return nil, nil
}

// keyspaceJSON describes a keyspace.
type keyspaceJSON struct {
	Name       string `json:"name"`
	Mode       string `json:"mode"`
	Conflict   string `json:"conflict,omitempty"`
	W          string `json:"w,omitempty"`
	Durability string `json:"durability,omitempty"`
	Groups     uint32 `json:"groups"`
}

func (c *call) keyspaces() (any, error) {
	if err := c.parameters().err; err != nil {
		return nil, err
	}
	known, err := c.client.Topology(c.Context())
	if err != nil {
		return nil, err
	}
	list := []keyspaceJSON{}
	for _, k := range known.Keyspaces {
		if k.ID == store.CatalogKeyspace {
			continue
		}
		out := keyspaceJSON{Name: k.Name, Mode: k.Mode.String(), Groups: k.Groups}
		if k.Mode == store.AP {
			out.Conflict, out.W, out.Durability = k.Policy.String(), k.W.String(), k.Durability.String()
		}
		list = append(list, out)
	}
	return map[string]any{"keyspaces": list}, nil
}

func (c *call) get() (any, error) {
	if err := c.parameters().err; err != nil {
		return nil, err
	}
	release, err := c.api.requests.take()
	if err != nil {
		return nil, err
	}
	defer release()
	item, err := c.keyspace.Get(c.Context(), c.key, c.opts...)
	if err != nil {
		return nil, err
	}
	r := replies.Read(item)
	if !item.Found {
		return &r, &store.Error{Code: store.NotFound, Op: "get", Keyspace: c.keyspace.Name(), Msg: "the key is absent", Try: "a PUT, which creates it"}
	}
	if !c.wantsBytes() {
		return &r, nil
	}
	return c.exact(&r, item)
}

func (c *call) wantsBytes() bool {
	for kind := range strings.SplitSeq(c.Header.Get("Accept"), ",") {
		if kind, _, _ = strings.Cut(kind, ";"); strings.TrimSpace(kind) == "application/octet-stream" {
			return true
		}
	}
	return false
}

// exact returns the value of a key that holds exactly one plain value.
func (c *call) exact(r *replies.Reply, item client.Item) (any, error) {
	policy, err := c.keyspace.Policy(c.Context())
	if err != nil {
		return nil, err
	}
	if len(item.Values) != 1 || policy.Fields() {
		return r, &store.Error{Code: store.Conflict, Op: "get", Keyspace: c.keyspace.Name(), Msg: fmt.Sprintf("the key holds %s, not a single plain value", format.Count(len(item.Values), "value")), Try: "Accept: application/json"}
	}
	return exactValue{r, item.Value}, nil
}

func (c *call) put() (any, error) {
	value, err := c.body(store.MaxValue)
	if err != nil {
		return nil, err
	}
	return c.write(func(opts []client.Option) (client.Result, error) {
		return c.keyspace.Put(c.Context(), c.key, value, opts...)
	})
}

func (c *call) remove() (any, error) {
	return c.write(func(opts []client.Option) (client.Result, error) {
		return c.keyspace.Delete(c.Context(), c.key, opts...)
	})
}

// write makes a write with the conditions of the request.
func (c *call) write(do func([]client.Option) (client.Result, error)) (*replies.Reply, error) {
	if err := c.parameters().err; err != nil {
		return nil, err
	}
	conditions, err := c.conditions()
	if err != nil {
		return nil, err
	}
	release, err := c.api.requests.take()
	if err != nil {
		return nil, err
	}
	defer release()
	result, err := do(append(c.opts, conditions...))
	r := replies.Write(result, err)
	return &r, err
}

// conditions returns the options for If-Match and If-None-Match.
func (c *call) conditions() (opts []client.Option, err error) {
	if match := c.Header.Get("If-Match"); match != "" {
		revision, err := strconv.ParseUint(strings.Trim(match, `"`), 10, 64)
		if err != nil {
			return nil, invalid(`If-Match: "17"`, "If-Match is %.40q, and must be the revision of the key", match)
		}
		opts = append(opts, client.IfRevision(revision))
	}
	switch match := c.Header.Get("If-None-Match"); match {
	case "":
	case "*":
		opts = append(opts, client.Create())
	default:
		return nil, invalid("If-None-Match: *", "If-None-Match is %.40q, and only * is supported", match)
	}
	return opts, nil
}
