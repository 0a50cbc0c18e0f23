package rowfile

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dialkv/dialkv/store"
)

// maxCommas limits the parts of an object, each of which takes memory when it is decoded. A field of a
// map has up to four.
const maxCommas = 8 * store.MaxFields

const (
	tryLine   = `one object on each line, such as {"key":"k","value":"v"}`
	tryRename = `objects such as {"key":"k","value":"v"}, with "value_base64" if the value is in base64, as in Consul and etcd; jq can rename and drop fields`
)

// jsonRow is a row as kvctl export writes it.
type jsonRow struct {
	Key *string `json:"key"`
	jsonValue
	Siblings   []jsonValue `json:"siblings"`
	Members    []jsonValue `json:"members"`
	Fields     []jsonValue `json:"fields"`
	Incomplete *string     `json:"incomplete"`
}

type jsonValue struct {
	Name        *string `json:"name"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64"`
	TTLMS       *int64  `json:"ttl_ms"`
}

// detectJSON sets the framing and the format of a JSON file. Its first object decides the format.
func (f *File) detectJSON(head []byte) error {
	f.framing = framingOf(head)
	switch f.framing {
	case inEtcdResponses:
		f.Layout.Format = Etcd
		return nil
	case inArrays, inSequence:
		f.Layout.Format = JSON
	}
	text, err := f.text()
	if err != nil {
		return err
	}
	for first, err := range f.objects(text) {
		if err != nil && !isBadRow(err) {
			return err
		}
		f.Layout.Format = cmp.Or(storeOf(first), f.Layout.Format)
		break
	}
	return nil
}

// jsonRows yields the rows of a JSON file.
func (f *File) jsonRows(text *bufio.Reader, yield func(Row, error) bool) {
	p := &jsonParser{format: f.Layout.Format, summary: &f.Summary}
	for o, err := range f.objects(text) {
		var row Row
		if err == nil {
			row, err = p.parse(o)
		}
		if !yield(row, err) {
			return
		}
	}
}

// jsonParser converts the objects of a file to rows.
type jsonParser struct {
	format  string
	summary *Summary

	text    bytes.Reader
	decoder *json.Decoder // reads text, and keeps its buffer from one object to the next; nil after an error
}

// parse returns the row of an object, or a *BadRow.
func (p *jsonParser) parse(o object) (Row, error) {
	var row Row
	var err *store.Error
	switch p.format {
	case Consul:
		row, err = p.consulRow(o)
	case Etcd:
		row, err = p.etcdRow(o)
	default:
		row, err = p.exportedRow(o)
	}
	if err != nil {
		p.decoder = nil
		return Row{}, &BadRow{o.Position, err}
	}
	row.Position = o.Position
	return row, nil
}

// decode stores an object in the struct v, which must have all of its fields.
func (p *jsonParser) decode(text []byte, v any) *store.Error {
	switch {
	case text[0] != '{':
		return invalid(tryLine, "%.30q is not a JSON object", text)
	case !utf8.Valid(text) || hasLoneSurrogate(text): // package json would replace both silently
		return invalid("value_base64 for binary values, or --encoding", "the row is not valid Unicode")
	case hasTooManyParts(text):
		return invalid("several keys", "the row has more than %d siblings, members or fields", store.MaxFields)
	}
	p.text.Reset(text)
	if p.decoder == nil {
		p.decoder = json.NewDecoder(&p.text)
		p.decoder.DisallowUnknownFields()
	}
	end := p.decoder.InputOffset() + int64(len(text))
	if err := p.decoder.Decode(v); err != nil {
		return describeJSONError(err)
	}
	if p.decoder.InputOffset() < end {
		return invalid(tryLine, "the line has text after its object")
	}
	return nil
}

// hasTooManyParts reports whether JSON has more than maxCommas commas outside its strings.
func hasTooManyParts(text []byte) bool {
	if bytes.Count(text, []byte(",")) <= maxCommas {
		return false
	}
	var t stringTracker
	commas := 0
	for _, b := range text {
		if t.outside(b) && b == ',' {
			commas++
		}
	}
	return commas > maxCommas
}

// exportedRow returns the row of an object in the format of kvctl export.
func (p *jsonParser) exportedRow(o object) (Row, *store.Error) {
	var j jsonRow
	switch err := p.decode(o.text, &j); {
	case err != nil:
		return Row{}, err
	case j.Incomplete != nil:
		return Row{}, invalid("the export again", "the export that wrote the file has failed here: %.200q", *j.Incomplete)
	case j.Key == nil:
		return Row{}, invalid(tryLine, `the object has no "key"`)
	}
	p.summary.values.add(&j)
	return j.row()
}

// escapes matches a pair of surrogates, a lone one as its submatch, or another escape.
var escapes = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f])|\\.`)

func hasLoneSurrogate(line []byte) bool {
	if !bytes.Contains(line, []byte(`\ud`)) && !bytes.Contains(line, []byte(`\uD`)) {
		return false
	}
	for {
		match := escapes.FindSubmatchIndex(line)
		if match == nil || match[2] >= 0 {
			return match != nil
		}
		line = line[match[1]:]
	}
}

func describeJSONError(err error) *store.Error {
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && e.Field != "" {
		field := e.Field[strings.LastIndexByte(e.Field, '.')+1:]
		return invalid("strings for keys and values, and a whole number for ttl_ms", "%q must not be the JSON %.40s", field, e.Value)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return invalid("the whole file, with "+tryLine, "the line ends within its object")
	}
	return invalid(tryRename, "the object is not a row: %.200s", strings.TrimPrefix(err.Error(), "json: "))
}

// row returns the row that the object describes.
func (j *jsonRow) row() (Row, *store.Error) {
	row, kinds := Row{Key: *j.Key}, 0
	var values []jsonValue
	if j.jsonValue != (jsonValue{}) {
		values, kinds = []jsonValue{j.jsonValue}, 1
	}
	for kind, list := range [...][]jsonValue{Siblings: j.Siblings, Members: j.Members, Fields: j.Fields} {
		if len(list) > 0 {
			row.Kind, values, kinds = Kind(kind), list, kinds+1
		}
	}
	if kinds != 1 {
		return row, invalid(tryLine, "the object must have either a value, or siblings, members or fields that are not empty")
	}
	row.Values = make([]Value, len(values))
	for i, v := range values {
		var err *store.Error
		if row.Values[i], err = v.value(row.Kind); err != nil {
			return row, err
		}
	}
	return row, nil
}

// value returns a value of a row of the kind.
func (j jsonValue) value(kind Kind) (v Value, _ *store.Error) {
	switch named := kind == Members || kind == Fields; {
	case named != (j.Name != nil):
		return v, invalid(`"members":[{"name":"blue"}]`, `members and fields need a "name", and nothing else has one`)
	case kind == Members && (j.Value != nil || j.ValueBase64 != nil):
		return v, invalid(`"fields", for a map`, "a member of a set has no value")
	case kind != Members && (j.Value == nil) == (j.ValueBase64 == nil):
		return v, invalid(tryLine, `there must be either "value" or "value_base64"`)
	case named:
		v.Name = *j.Name
	}
	if j.Value != nil {
		v.Data = []byte(*j.Value)
	}
	if j.ValueBase64 != nil {
		var err error
		if v.Data, err = base64.StdEncoding.DecodeString(*j.ValueBase64); err != nil {
			return v, invalid("standard base64 with padding", `"value_base64" cannot be decoded: %v`, err)
		}
	}
	if j.TTLMS != nil {
		least, most := store.MinKeyTTL.Milliseconds(), store.MaxKeyTTL.Milliseconds()
		if *j.TTLMS < least || *j.TTLMS > most {
			return v, invalid("no ttl_ms for a value that stays", `"ttl_ms" is %d, it must be between %d and %d`, *j.TTLMS, least, most)
		}
		v.TTL = time.Duration(*j.TTLMS) * time.Millisecond
	}
	return v, nil
}
