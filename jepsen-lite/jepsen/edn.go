package jepsen

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// byteClass is a set of roles that a byte has in the syntax.
type byteClass byte

const (
	blank     byteClass = 1 << iota // white space
	comma                           // white space in EDN
	colon                           // separates a key from its value in JSON
	delimiter                       // begins or ends an element or a comment
)

var byteClasses = [256]byteClass{
	' ': blank, '\t': blank, '\n': blank, '\r': blank, '\f': blank, '\v': blank, ',': comma, ':': colon,
	'(': delimiter, ')': delimiter, '[': delimiter, ']': delimiter, '{': delimiter, '}': delimiter,
	'"': delimiter, ';': delimiter, '\\': delimiter,
}

func classOf(c byte) byteClass { return byteClasses[c] }

var (
	errEnd     = errors.New("the text ends within an element")
	errTooDeep = fmt.Errorf("more than %d collections are nested", maxDepth)
)

// decoder translates elements of EDN or JSON into the canonical text that element describes. In JSON
// it treats commas and colons as white space.
type decoder struct {
	*source
	json     bool
	out      []byte // the canonical text; the caller resets it
	elements int    // number of elements decoded; the caller resets it
	dropping bool   // the element is being discarded, so its text need not be canonical
	scratch  []byte
}

// separators returns the class of the bytes between elements.
func (d *decoder) separators() byteClass {
	if d.json {
		return blank | comma | colon
	}
	return blank | comma
}

// skip consumes white space, comments and discarded forms, and returns the next byte.
func (d *decoder) skip(depth int) (byte, error) {
	for {
		c, ok := d.skipAll(d.separators())
		switch {
		case !ok:
			return 0, errEnd
		case c == ';' && !d.json:
			d.skipLine()
		case c == '#' && !d.json && d.at("#_"):
			d.pos += len("#_")
			if err := d.discard(depth + 1); err != nil {
				return 0, err
			}
		default:
			return c, nil
		}
	}
}

// discard consumes the next element and leaves out unchanged.
func (d *decoder) discard(depth int) error {
	n, elements, dropping := len(d.out), d.elements, d.dropping
	d.dropping = true
	err := d.element(depth)
	d.out, d.elements, d.dropping = d.out[:n], elements, dropping
	return err
}

// element appends the next element to out. It drops tags: a tagged element equals one without the tag.
func (d *decoder) element(depth int) error {
	if depth > maxDepth {
		return errTooDeep
	}
	c, err := d.skip(depth)
	if err != nil {
		return err
	}
	d.elements++
	switch {
	case c == '[':
		return d.collection("[", ']', depth)
	case c == '{':
		return d.collection("{", '}', depth)
	case c == '"':
		return d.string()
	case c == ']' || c == '}' || c == ')':
		return fmt.Errorf("%q closes nothing", c)
	case d.json:
		return d.jsonLiteral()
	case c == '(':
		return d.collection("[", ')', depth)
	case c == '\\':
		return d.character()
	case c == '#' && d.at("#{"):
		return d.collection("#{", '}', depth)
	case c == '#' && d.tag():
		return d.element(depth + 1)
	}
	d.plainToken()
	return nil
}

// tag consumes a tag such as #inst, and reports whether there was one.
func (d *decoder) tag() bool {
	if !d.at("#") || d.at("##") || d.at("#'") || d.at("#{") { // ##Inf is a number, and #'x is a variable
		return false
	}
	n := len(d.out)
	d.token()
	d.out = d.out[:n]
	return true
}

// token appends the text up to the next separator or delimiter.
func (d *decoder) token() {
	ends := d.separators() | delimiter
	for {
		rest, n := d.buf[d.pos:], 0
		for n < len(rest) && classOf(rest[n])&ends == 0 {
			n++
		}
		d.out, d.pos = append(d.out, rest[:n]...), d.pos+n
		if n < len(rest) || !d.fill() {
			return
		}
	}
}

// plainToken appends the next token, and normalizes it if it is a number.
func (d *decoder) plainToken() {
	start := len(d.out)
	d.token()
	if plain := plainNumber(d.out[start:]); len(plain) < len(d.out)-start {
		d.out = append(d.out[:start], plain...)
	}
}

// plainNumber returns the canonical part of a decimal number, so that 3N equals 3 and 0.50 equals
// 0.5. It returns any other token unchanged.
func plainNumber(token []byte) []byte {
	if len(token) < 2 || token[0] > '9' || token[0] != '+' && bytes.IndexByte([]byte("0NM"), token[len(token)-1]) < 0 {
		return token
	}
	number := token
	if last := number[len(number)-1]; last == 'N' || last == 'M' {
		number = number[:len(number)-1]
	}
	whole, fraction, hasPoint := bytes.Cut(number, []byte("."))
	if !isInteger(whole) || hasPoint && !isDigits(fraction) {
		return token
	}
	for ; len(fraction) > 1 && fraction[len(fraction)-1] == '0'; fraction = fraction[:len(fraction)-1] {
		number = number[:len(number)-1]
	}
	if number[0] == '+' || string(number) == "-0" {
		return number[1:]
	}
	return number
}

func isInteger[T string | []byte](text T) bool {
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		text = text[1:]
	}
	return isDigits(text)
}

func isDigits[T string | []byte](text T) bool {
	for i := range len(text) {
		if text[i] < '0' || text[i] > '9' {
			return false
		}
	}
	return len(text) > 0
}

// character appends a character such as \a or \newline. The first byte may be a delimiter.
func (d *decoder) character() error {
	next := d.peek(2)
	if len(next) < 2 {
		return errEnd
	}
	if next[1] == '\n' {
		return errors.New("a line ends with a backslash")
	}
	d.out, d.pos = append(d.out, next...), d.pos+2
	d.token()
	return nil
}

// collection appends a collection. The input has an opening bracket as long as the canonical one.
func (d *decoder) collection(opening string, closing byte, depth int) error {
	d.out, d.pos = append(d.out, opening...), d.pos+len(opening)
	start, isMap := len(d.out), opening == "{"
	var entries []span // of a set or a map
	n := 0
	for ; ; n++ {
		c, err := d.skip(depth)
		if err != nil {
			return err
		}
		if c == closing {
			break
		}
		if n > 0 {
			d.out = append(d.out, ' ')
		}
		from := len(d.out)
		if err := d.element(depth + 1); err != nil {
			return err
		}
		switch {
		case closing != '}' || d.dropping:
		case isMap && n%2 == 1:
			entries[len(entries)-1].to = int32(len(d.out))
		default:
			entries = append(entries, span{int32(from), int32(len(d.out))})
		}
	}
	d.pos++
	switch {
	case isMap && n%2 == 1:
		return errNoValue
	case closing == '}':
		d.sort(start, entries)
		d.out = append(d.out, '}')
	default:
		d.out = append(d.out, ']')
	}
	return nil
}

var errNoValue = errors.New("a map has a key without a value")

// span is a part of decoder.out.
type span struct{ from, to int32 }

func (d *decoder) textOf(s span) []byte { return d.out[s.from:s.to] }

// sort orders the entries that fill out from start on. Shorter ones come first, which puts natural
// numbers in ascending order.
func (d *decoder) sort(start int, entries []span) {
	compare := func(a, b span) int {
		return cmp.Or(cmp.Compare(a.to-a.from, b.to-b.from), bytes.Compare(d.textOf(a), d.textOf(b)))
	}
	if slices.IsSortedFunc(entries, compare) {
		return
	}
	slices.SortFunc(entries, compare)
	d.scratch = d.scratch[:0]
	for _, e := range entries {
		d.scratch = append(append(d.scratch, d.textOf(e)...), ' ')
	}
	copy(d.out[start:], d.scratch)
}

// string appends a string.
func (d *decoder) string() error {
	d.pos++
	start := len(d.out)
	d.out = append(d.out, '"')
	escaped, canonical := false, true
	for d.pos < len(d.buf) || d.fill() {
		c := d.buf[d.pos]
		d.out, d.pos = append(d.out, c), d.pos+1
		if c == '"' && !escaped {
			if !canonical && !d.dropping {
				content := unescape(string(d.out[start+1 : len(d.out)-1]))
				d.out = strconv.AppendQuote(d.out[:start], content)
			}
			return nil
		}
		if c == '\n' {
			d.line++
		}
		escaped = c == '\\' && !escaped
		canonical = canonical && ' ' <= c && c <= '~' && c != '\\'
	}
	return errEnd
}

// unescape replaces the escape sequences of EDN, JSON and Go. It keeps unknown ones, such as those
// in a regular expression.
func unescape(text string) string {
	out := make([]byte, 0, len(text))
	for {
		n := strings.IndexByte(text, '\\')
		if n < 0 {
			return string(append(out, text...))
		}
		out, text = append(out, text[:n]...), text[n:]
		r, isRune, rest, err := strconv.UnquoteChar(text, '"')
		switch unit := codeUnit(text); {
		case err == nil && isRune:
			out, text = utf8.AppendRune(out, r), rest
		case err == nil:
			out, text = append(out, byte(r)), rest
		case utf16.IsSurrogate(unit):
			text = text[len(`\u0000`):]
			if r = utf16.DecodeRune(unit, codeUnit(text)); r != utf8.RuneError {
				out, text = utf8.AppendRune(out, r), text[len(`\u0000`):]
			} else { // WTF-8 keeps unpaired surrogates distinct
				out = append(out, 0xe0|byte(unit>>12), 0x80|byte(unit>>6)&0x3f, 0x80|byte(unit)&0x3f)
			}
		case strings.HasPrefix(text, `\/`):
			text = text[1:]
		default:
			out, text = append(out, '\\'), text[1:]
		}
	}
}

// codeUnit returns the value of the escape sequence \uXXXX at the beginning of text, or 0.
func codeUnit(text string) rune {
	if len(text) < len(`\u0000`) || !strings.HasPrefix(text, `\u`) {
		return 0
	}
	unit, _ := strconv.ParseUint(text[2:6], 16, 16)
	return rune(unit)
}
