package lua

import "bytes"

// blankComments returns a copy of the source with spaces in place of comments, form feeds and vertical tabs,
// because the parser refuses some that are valid. All other bytes keep their lines and columns. Unfinished
// strings and long comments remain, and the parser reports them.
func blankComments(source []byte) []byte {
	out := bytes.Clone(source)
	for rest := out; len(rest) > 0; {
		n := 1
		switch rest[0] {
		case '\f', '\v':
			rest[0] = ' '
		case '"', '\'':
			n = quotedLength(rest)
		case '[':
			n = longBracketLength(rest)
			if n < 0 {
				return out
			}
		case '-':
			n = commentLength(rest)
			if n < 0 {
				return out
			}
			blank(rest[:n])
		}
		rest = rest[max(n, 1):]
	}
	return out
}

// blank replaces all bytes except line breaks by spaces.
func blank(text []byte) {
	for i, c := range text {
		if c != '\n' && c != '\r' {
			text[i] = ' '
		}
	}
}

// quotedLength returns the length of the string whose opening quote is the first byte of the text.
func quotedLength(text []byte) int {
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case text[0]:
			return i + 1
		case '\\':
			i++
		}
	}
	return len(text)
}

// longBracketLength returns the length of a string such as [==[a]==] at the start of the text. It returns 0 if
// there is none, and -1 if it does not end.
func longBracketLength(text []byte) int {
	afterFirst, found := bytes.CutPrefix(text, []byte("["))
	level := len(afterFirst) - len(bytes.TrimLeft(afterFirst, "="))
	body, opens := bytes.CutPrefix(afterFirst[level:], []byte("["))
	if !found || !opens {
		return 0
	}
	_, rest, closes := bytes.Cut(body, []byte("]"+string(afterFirst[:level])+"]"))
	if !closes {
		return -1
	}
	return len(text) - len(rest)
}

// commentLength is longBracketLength for a comment.
func commentLength(text []byte) int {
	body, found := bytes.CutPrefix(text, []byte("--"))
	if !found {
		return 0
	}
	n := longBracketLength(body)
	if n < 0 {
		return -1
	}
	if n == 0 {
		n = bytes.IndexAny(body, "\r\n")
	}
	if n < 0 {
		return len(text)
	}
	return len("--") + n
}
