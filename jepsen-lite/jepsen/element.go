package jepsen

import (
	"iter"
	"strconv"
	"strings"
)

// element is an element of EDN (https://github.com/edn-format/edn). The zero element is absent.
//
// A collection is kept as canonical text and split on demand, which takes a fraction of the memory of
// a tree. Equal values have the same canonical text:
//
//   - One space separates items. There are no commas, comments or tags.
//   - A list is written as a vector.
//   - The members of a set and the entries of a map are sorted.
//   - A string is quoted by strconv.Quote.
//   - A number has no plus sign, no suffix N or M, and no needless zeros after the point.
type element struct {
	kind kind
	text string // of a string, its content; of any other element, its canonical text
}

type kind byte

const (
	scalar   kind = iota // nil, a boolean, a number, a keyword, a symbol or a character
	quoted               // a string
	sequence             // a list, a vector or a set
	mapping
)

// elementOf returns the element that has the canonical text.
func elementOf(text string) element {
	switch {
	case text == "":
		return element{}
	case text[0] == '"':
		content, _ := strconv.Unquote(text) // strconv.Quote wrote it
		return element{kind: quoted, text: content}
	case text[0] == '[', strings.HasPrefix(text, "#{"):
		return element{kind: sequence, text: text}
	case text[0] == '{':
		return element{kind: mapping, text: text}
	}
	return element{text: text}
}

// value returns the canonical text, which is the same for two elements exactly if they are equal.
func (e element) value() string {
	if e.kind == quoted {
		return strconv.Quote(e.text)
	}
	return e.text
}

// isNil reports whether the element is nil, or absent.
func (e element) isNil() bool { return e.kind == scalar && (e.text == "nil" || e.text == "") }

// isVector reports whether the element is a list or a vector. A set is neither.
func (e element) isVector() bool { return e.kind == sequence && e.text[0] == '[' }

func (e element) isCollection() bool { return e.kind == sequence || e.kind == mapping }

func (e element) isKeyword() bool { return e.kind == scalar && strings.HasPrefix(e.text, ":") }

// items returns the elements of a collection. For a map, keys and values alternate. Each call parses
// the collection and allocates the result.
func (e element) items() []element {
	n := e.size()
	if n == 0 {
		return nil
	}
	items := make([]element, 0, n)
	for text := range e.texts() {
		items = append(items, elementOf(text))
	}
	return items
}

// size returns the number of items of a collection.
func (e element) size() (n int) {
	for range e.texts() {
		n++
	}
	return n
}

// texts yields the canonical text of each item of a collection. It does not allocate.
func (e element) texts() iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := e.contents(); rest != ""; {
			var item string
			if item, rest = cutItem(rest); !yield(item) {
				return
			}
		}
	}
}

// asPair returns the items of a list or vector that has exactly two.
func (e element) asPair() (first, second element, ok bool) {
	if !e.isVector() {
		return element{}, element{}, false
	}
	a, rest := cutItem(e.contents())
	b, rest := cutItem(rest)
	return elementOf(a), elementOf(b), b != "" && rest == ""
}

// contents returns the text between the brackets of a collection, and "" for any other element.
func (e element) contents() string {
	switch {
	case !e.isCollection():
		return ""
	case e.text[0] == '#':
		return e.text[2 : len(e.text)-1]
	}
	return e.text[1 : len(e.text)-1]
}

// cutItem splits the contents of a collection into the first item and the others.
func cutItem(contents string) (item, rest string) {
	depth, inString := 0, false
	for i := 0; i < len(contents); i++ {
		switch c := contents[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == ' ' && depth == 0:
			return contents[:i], contents[i+1:]
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		}
	}
	return contents, ""
}

// excerpt shortens a text of the input for an error message.
func excerpt(text string) string {
	const most = 80
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "") + "…"
}
