package rowfile

import (
	"bufio"
	"bytes"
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

// maxLine limits a JSON line. It is enough for the most siblings of the largest size, with escapes.
const maxLine = 256 << 20

const tryLine = `one object on each line, such as {"key":"k","value":"v"}`

// jsonRow is a line of the file.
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

// jsonReader reads JSON lines.
type jsonReader struct {
	in    *bufio.Reader
	lines int
	long  []byte // holds a line that does not fit into the buffer of in
	ended bool
}

// next returns the next row, a *BadRow, or io.EOF.
func (r *jsonReader) next() (Row, error) {
	for !r.ended {
		line, err := r.readLine()
		if err != nil {
			return Row{}, err
		}
		// Files that were joined have a byte-order mark at the beginning of each part.
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte(byteOrderMark))); len(line) == 0 {
			continue
		}
		row, bad := parseLine(line)
		if row.Line = r.lines; bad != nil {
			return Row{}, &BadRow{r.lines, bad}
		}
		return row, nil
	}
	return Row{}, io.EOF
}

// readLine returns the next line, which is valid until the next call.
func (r *jsonReader) readLine() ([]byte, error) {
	r.lines++
	line, err := r.in.ReadSlice('\n')
	if err == bufio.ErrBufferFull {
		r.long = append(r.long[:0], line...)
		for err == bufio.ErrBufferFull && len(r.long) <= maxLine {
			line, err = r.in.ReadSlice('\n')
			r.long = append(r.long, line...)
		}
		line = r.long
	}
	switch r.ended = err != nil; err {
	case io.EOF:
		return line, nil
	case bufio.ErrBufferFull:
		return nil, &BadRow{r.lines, invalid(tryLine, "the line has more than %d MiB", maxLine>>20)}
	}
	return line, err
}

func parseLine(line []byte) (Row, *store.Error) {
	// Package json would replace both silently.
	if !utf8.Valid(line) || hasLoneSurrogate(line) {
		return Row{}, invalid("value_base64 for binary values, or --encoding", "the line is not valid Unicode")
	}
	var j jsonRow
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&j); err != nil {
		return Row{}, describeJSONError(err)
	}
	switch {
	case d.InputOffset() < int64(len(line)):
		return Row{}, invalid(tryLine, "the line goes on after its object")
	case j.Incomplete != nil:
		return Row{}, invalid("the export again", "the export that wrote the file has failed here: %.200q", *j.Incomplete)
	case j.Key == nil:
		return Row{}, invalid(tryLine, `the object has no "key"`)
	}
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
	return invalid(tryLine, "the line is not a row: %.200s", strings.TrimPrefix(err.Error(), "json: "))
}

// row returns the row that the line describes.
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
