package httpapi

import (
	"encoding/base64"
	"errors"
	"strings"

	"github.com/dialkv/dialkv/internal/frontend/browse"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// usualPage is how many items a page has if the request has no limit.
const usualPage = 100

// pageJSON is a page of a scan.
type pageJSON struct {
	Outcome    store.Outcome  `json:"outcome"`
	Items      []replies.Item `json:"items"`
	Count      *uint64        `json:"count,omitempty"` // of the whole range, if only that was asked for
	Next       string         `json:"next,omitempty"`
	OneInstant bool           `json:"one_instant"`        // false: one for each group and page
	Revision   uint64         `json:"revision,omitempty"` // of the view
	Context    string         `json:"context,omitempty"`  // ap: of everything in the view
	replies.Proof
}

// scan returns a page of a range. Pages of one group show one view. If the range is in several groups,
// their items are merged, and each page shows the present.
func (c *call) scan() (any, error) {
	p := c.parameters("prefix", "from", "to", "limit", "reverse", "keys_only", "page", "count")
	limit := p.number("limit", usualPage)
	q := store.Query{
		Prefix: p.text("prefix"), Key: p.text("from"), To: p.text("to"), Page: p.text("page"),
		Reverse: p.flag("reverse"), KeysOnly: p.flag("keys_only"), Count: p.flag("count"),
	}
	switch {
	case p.err != nil:
		return nil, p.err
	case limit < 1 || limit > store.MaxPage:
		return nil, invalid("limit=100", "the parameter \"limit\" is %d, and must be from 1 to %d", limit, store.MaxPage)
	}
	q.Limit = int(limit)
	if q.Count {
		if p.values.Has("limit") || p.values.Has("page") || q.Reverse || q.KeysOnly {
			return nil, invalid("count=true with prefix, from and to", "a count covers the whole range, and cannot have a limit, a page or an order")
		}
		q.Limit = 0
	}
	if err := c.occupy(c.api.requests); err != nil {
		return nil, err
	}
	if after, ok := strings.CutPrefix(q.Page, mergedMark); ok {
		return c.mergedAfter(q, after)
	}
	page, err := c.keyspace.Read(c.Context(), q, c.opts...)
	if errors.Is(err, store.Unsupported) && q.Page == "" {
		return c.merged(q)
	}
	if err != nil {
		return nil, err
	}
	out := &pageJSON{Outcome: store.OK, Items: []replies.Item{}, Next: page.Next, OneInstant: true, Revision: page.Revision, Proof: replies.ProofOf(page.Proof)}
	if page.Proof.Role == replies.APRole {
		out.Revision, out.Context = 0, replies.EncodeContext(page.Context)
	}
	if q.Count {
		out.Count = &page.Count
	}
	for _, item := range page.Items {
		out.Items = append(out.Items, replies.ItemOf(item, page.Proof.Role, q.KeysOnly))
	}
	return out, nil
}

// mergedMark begins the tokens for the next page of several groups. The rest is a key in base64: the next
// one or, in reverse order, the last one that was shown. Tokens of a group do not contain a dot.
const mergedMark = "."

func (c *call) mergedAfter(q store.Query, after string) (any, error) {
	key, err := base64.RawURLEncoding.DecodeString(after)
	if err != nil || len(key) == 0 {
		return nil, invalid("the \"next\" of the previous page", "the parameter \"page\" is not a valid page token")
	}
	q.Page = ""
	if q.Reverse {
		q.To = string(key)
	} else {
		q.Key = string(key)
	}
	return c.merged(q)
}

// merged returns items of all groups in key order.
func (c *call) merged(q store.Query) (any, error) {
	out := &pageJSON{Outcome: store.OK, Items: []replies.Item{}}
	if q.Count {
		count, err := c.keyspace.Count(c.Context(), q, c.opts...)
		out.Count = &count
		return out, err
	}
	ctx, cancel := c.withTimeout()
	defer cancel()
	page, err := browse.FirstPage(ctx, c.client, c.keyspace, q, &c.meter, c.opts...)
	if err != nil {
		return nil, err
	}
	if page.Next != "" {
		out.Next = mergedMark + base64.RawURLEncoding.EncodeToString([]byte(page.Next))
	}
	for _, item := range page.Items {
		out.Items = append(out.Items, replies.ItemOf(item, page.Role, q.KeysOnly))
	}
	return out, nil
}
