package rowfile

import (
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// storeOf returns Consul or Etcd if an object has a field that this store writes for every key, and otherwise "".
func storeOf(o object) string {
	var fields struct {
		Flags       *uint64     `json:"flags"`
		ModRevision json.Number `json:"mod_revision"`
	}
	switch err := json.Unmarshal(o.text, &fields); {
	case err == nil && fields.Flags != nil:
		return Consul
	case err == nil && fields.ModRevision != "":
		return Etcd
	}
	return ""
}

// consulEntry is an element of the array that consul kv export prints, or that GET /v1/kv returns. The names
// of the latter begin with a capital.
type consulEntry struct {
	Key       string          `json:"key"`
	Flags     *uint64         `json:"flags"`
	Value     json.RawMessage `json:"value"` // in base64; in the HTTP API, null if it is empty
	Namespace string          `json:"namespace"`
	Partition string          `json:"partition"`

	// Only the HTTP API has these.
	Session                             string
	CreateIndex, ModifyIndex, LockIndex uint64
}

// consulRow returns the row of an entry of Consul.
func (p *jsonParser) consulRow(o object) (Row, *store.Error) {
	var e consulEntry
	if err := p.decode(o.text, &e); err != nil {
		return Row{}, err
	}
	if e.Flags == nil || e.Value == nil {
		return Row{}, invalid(tryUnchanged, `the file begins like an export of Consul, but this object lacks "flags" or "value"`)
	}
	if *e.Flags != 0 {
		p.summary.note("a number in Consul's flags is not imported", o.Position)
	}
	if e.Namespace+e.Partition != "" {
		p.summary.note("a namespace or partition of Consul is not imported", o.Position)
	}
	if e.Session != "" {
		p.summary.note("a session of Consul is not imported, so its key is not locked and does not expire", o.Position)
	}
	var text string
	if json.Unmarshal(e.Value, &text) != nil {
		return Row{}, invalid(tryUnchanged, `"value" is not a string`)
	}
	value, err := fromBase64("value", text)
	return Row{Key: e.Key, Values: []Value{{Data: value}}}, err
}

// etcdEntry is an element of "kvs" in a response of etcd. Fields that are empty or 0 are left out.
type etcdEntry struct {
	Key            string      `json:"key"`   // in base64
	Value          string      `json:"value"` // in base64
	Lease          json.Number `json:"lease"`
	Version        json.Number `json:"version"`
	CreateRevision json.Number `json:"create_revision"`
	ModRevision    json.Number `json:"mod_revision"`
}

// etcdRow returns the row of an entry of etcd.
func (p *jsonParser) etcdRow(o object) (Row, *store.Error) {
	var e etcdEntry
	if err := p.decode(o.text, &e); err != nil {
		return Row{}, err
	}
	if e.Lease != "" && e.Lease != "0" {
		p.summary.note("a lease of etcd is not imported, so its key does not expire", o.Position)
	}
	if e.Value == "" {
		p.summary.note("a key has an empty value, as all have after etcdctl get --keys-only", o.Position)
	}
	key, err := fromBase64("key", e.Key)
	if err != nil {
		return Row{}, err
	}
	value, err := fromBase64("value", e.Value)
	return Row{Key: string(key), Values: []Value{{Data: value}}}, err
}

// readEtcdResponse yields the entries of a response of etcd. It warns if the response has fewer than its range.
func (d *document) readEtcdResponse() error {
	before, count := d.objects, 0
	err := d.readParts(jsontext.KindBeginObject, func() error {
		name, err := d.decoder.ReadToken()
		if err != nil {
			return err
		}
		switch name.String() {
		case "kvs":
			return d.readArray()
		case "header", "more":
			return d.decoder.SkipValue()
		case "count":
			value, err := d.decoder.ReadValue()
			count, _ = strconv.Atoi(strings.Trim(string(value), `"`)) // only the warning depends on it
			return err
		}
		return errMixed
	})
	if count > d.objects-before {
		d.summary.warn("etcd has counted more keys than the file has, as after etcdctl get --limit")
	}
	return err
}

const tryUnchanged = `the export as the store wrote it, or objects with only "key" and "value" for plain text; base64 belongs in "value_base64"`

// fromBase64 decodes a field of the export of another store.
func fromBase64(field, text string) ([]byte, *store.Error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, invalid(tryUnchanged, "%q cannot be decoded: %v", field, err)
	}
	return data, nil
}

const warnBase64 = `all values look like base64, as in a file for Consul or etcd, but are not decoded; ` +
	`to decode them, rename "value" to "value_base64"`

// base64Census finds files that have the values of Consul or etcd, without the fields by which storeOf knows them.
type base64Census struct {
	refuted bool // a row cannot be from such a file
	values  int  // that are not empty
	likely  int  // values that are padded, or decode to text; a word such as "paid" is valid base64 too
}

// add counts a row.
func (c *base64Census) add(j *jsonRow) {
	if c.refuted || j.Value == nil || j.TTLMS != nil {
		c.refuted = true
		return
	}
	if *j.Value == "" {
		return
	}
	data, err := base64.StdEncoding.Strict().DecodeString(*j.Value)
	c.refuted = err != nil
	c.values++
	if strings.HasSuffix(*j.Value, "=") || isText(data) {
		c.likely++
	}
}

// looksEncoded reports whether all values are valid base64, and at least half are unlikely to be anything else.
func (c *base64Census) looksEncoded() bool {
	return !c.refuted && c.values > 0 && 2*c.likely >= c.values
}
