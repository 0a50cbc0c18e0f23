package jepsen

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// element is an element of EDN (https://github.com/edn-format/edn).
type element struct {
	kind  kind
	text  string    // of a scalar, as it was written; of a string, its content
	parts []element // of a collection; of a map, keys and values in turn
}

type kind byte

const (
	scalar   kind = iota // nil, a boolean, a number, a keyword, a symbol or a character
	quoted               // a string
	sequence             // a list, a vector or a set
	mapping
)

// isNil reports whether the element is nil, or absent.
func (e element) isNil() bool { return e.kind == scalar && (e.text == "nil" || e.text == "") }

// items returns the elements of a collection. For a map, keys and values alternate.
func (e element) items() []element { return e.parts }

// get returns the value of a keyword in a map, or an absent element.
func (e element) get(keyword string) element {
	for i := 0; i+1 < len(e.parts) && e.kind == mapping; i += 2 {
		if e.parts[i].kind == scalar && e.parts[i].text == keyword {
			return e.parts[i+1]
		}
	}
	return element{}
}

// value returns a text that differs for different elements.
func (e element) value() string {
	switch e.kind {
	case scalar:
		return e.text
	case quoted:
		return strconv.Quote(e.text)
	}
	texts := make([]string, 0, len(e.parts))
	for _, item := range e.parts {
		texts = append(texts, item.value())
	}
	if e.kind == mapping {
		return "{" + strings.Join(texts, " ") + "}"
	}
	return "[" + strings.Join(texts, " ") + "]"
}

// deepest limits how deep collections are nested.
const deepest = 100

// decoder reads elements from a text.
type decoder struct {
	text string
	at   int
}

var errEnd = errors.New("the text ends within an element")

// line returns the line of the current position, from 1.
func (d *decoder) line() int { return 1 + strings.Count(d.text[:d.at], "\n") }

// skip moves to the next element, behind white space, comments and discarded elements. It reports
// whether there is any text left.
func (d *decoder) skip() (bool, error) {
	for d.at < len(d.text) {
		switch c := d.text[d.at]; {
		case c == ',' || c == ' ' || c == '\n' || c == '\t' || c == '\r' || c == '\f':
			d.at++
		case c == ';':
			if n := strings.IndexByte(d.text[d.at:], '\n'); n >= 0 {
				d.at += n
			} else {
				d.at = len(d.text)
			}
		case strings.HasPrefix(d.text[d.at:], "#_"):
			d.at += 2
			if _, err := d.next(0); err != nil {
				return false, err
			}
		default:
			return true, nil
		}
	}
	return false, nil
}

// next returns the next element. It drops tags: a tagged element is like one without the tag.
func (d *decoder) next(depth int) (element, error) {
	more, err := d.skip()
	switch {
	case err != nil:
		return element{}, err
	case !more:
		return element{}, errEnd
	case depth > deepest:
		return element{}, fmt.Errorf("more than %d collections are nested", deepest)
	}
	switch rest := d.text[d.at:]; {
	case rest[0] == '[':
		return d.collection(sequence, 1, ']', depth)
	case rest[0] == '(':
		return d.collection(sequence, 1, ')', depth)
	case strings.HasPrefix(rest, "#{"):
		return d.collection(sequence, 2, '}', depth)
	case rest[0] == '{':
		return d.collection(mapping, 1, '}', depth)
	case rest[0] == '"':
		return d.string()
	case rest[0] == '#':
		d.at++
		d.token()
		return d.next(depth + 1)
	case rest[0] == '\\': // a character, which may be a delimiter
		_, size := utf8.DecodeRuneInString(rest[1:])
		start := d.at
		d.at += 1 + size
		d.token()
		return element{text: d.text[start:d.at]}, nil
	}
	text := d.token()
	if text == "" {
		return element{}, fmt.Errorf("%q closes nothing", d.text[d.at])
	}
	return element{text: plainNumber(text)}, nil
}

// token returns the text up to the next delimiter.
func (d *decoder) token() string {
	rest := d.text[d.at:]
	n := strings.IndexFunc(rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;"()[]{}`, r) })
	if n < 0 {
		n = len(rest)
	}
	d.at += n
	return rest[:n]
}

// plainNumber removes the suffix of an arbitrary-precision number, so that 3N equals 3.
func plainNumber(text string) string {
	if short := strings.TrimRight(text, "NM"); len(short) == len(text)-1 && strings.Trim(short, "+-.0123456789eE") == "" {
		return short
	}
	return text
}

func (d *decoder) collection(k kind, opening int, closing byte, depth int) (element, error) {
	d.at += opening
	e := element{kind: k}
	for {
		more, err := d.skip()
		switch {
		case err != nil:
			return e, err
		case !more:
			return e, errEnd
		case d.text[d.at] == closing:
			d.at++
			if k == mapping && len(e.parts)%2 != 0 {
				return e, errors.New("a map has a key without a value")
			}
			return e, nil
		}
		item, err := d.next(depth + 1)
		if err != nil {
			return e, err
		}
		e.parts = append(e.parts, item)
	}
}

func (d *decoder) string() (element, error) {
	start := d.at
	for d.at++; d.at < len(d.text); d.at++ {
		switch d.text[d.at] {
		case '\\':
			d.at++
		case '"':
			d.at++
			text := d.text[start+1 : d.at-1]
			if strings.Contains(text, `\`) {
				text = strings.NewReplacer(`\t`, "\t", `\r`, "\r", `\n`, "\n", `\\`, `\`, `\"`, `"`).Replace(text)
			}
			return element{kind: quoted, text: text}, nil
		}
	}
	return element{}, errEnd
}
