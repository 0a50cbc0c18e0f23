package rowfile

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dialkv/dialkv/store"
)

// AppendJSON appends the JSON line of a row to b. Equal rows give equal bytes. The line has no
// control characters, so it is safe to print to a terminal.
func AppendJSON(b []byte, r Row) []byte {
	b = appendString(append(b, `{"key":`...), r.Key)
	if r.Kind == Single {
		return append(appendValue(append(b, ','), r.Kind, r.Values[0]), "}\n"...)
	}
	b = append(b, `,"`+r.Kind.String()+`":[`...)
	for i, v := range r.Values {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendValue(append(b, '{'), r.Kind, v), '}')
	}
	return append(b, "]}\n"...)
}

// AppendIncomplete appends a line that marks the end of a failed export. It is read as a *BadRow,
// so that a stream is not taken for the whole keyspace.
func AppendIncomplete(b []byte, why string) []byte {
	return append(appendString(append(b, `{"incomplete":`...), why), "}\n"...)
}

// appendValue appends the members of the object of a value.
func appendValue(b []byte, kind Kind, v Value) []byte {
	if kind == Members || kind == Fields {
		b = appendString(append(b, `"name":`...), v.Name)
	}
	if kind == Fields {
		b = append(b, ',')
	}
	switch {
	case kind == Members:
	case isText(v.Data):
		b = appendString(append(b, `"value":`...), string(v.Data))
	default:
		b = append(base64.StdEncoding.AppendEncode(append(b, `"value_base64":"`...), v.Data), '"')
	}
	if v.TTL > 0 { // rounded up
		ttl := min(v.TTL+time.Millisecond-1, store.MaxKeyTTL)
		b = strconv.AppendInt(append(b, `,"ttl_ms":`...), ttl.Milliseconds(), 10)
	}
	return b
}

// isText reports whether data is UTF-8 without control characters other than tabs and line breaks.
func isText(data []byte) bool {
	return utf8.Valid(data) && !bytes.ContainsFunc(data, func(r rune) bool {
		return unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	})
}

// appendString appends a JSON string. Unlike package json, it escapes all control characters, and
// those that change the direction of the text.
func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r >= ' ' && r <= '~':
			b = append(b, byte(r))
		case r == '\n':
			b = append(b, `\n`...)
		case r == '\r':
			b = append(b, `\r`...)
		case r == '\t':
			b = append(b, `\t`...)
		case unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			b = fmt.Appendf(b, `\u%04x`, r)
		default:
			b = utf8.AppendRune(b, r)
		}
	}
	return append(b, '"')
}
