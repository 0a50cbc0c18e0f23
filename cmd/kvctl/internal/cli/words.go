package cli

import (
	"fmt"
	"regexp"
	"strings"
)

// SplitWords splits a line as a POSIX shell does, and expands nothing. Unlike such a shell, it keeps all
// backslashes in a path of Windows: see cutWindowsPath.
func SplitWords(line string) (words []string, err error) {
	for {
		line = strings.TrimLeft(line, " \t")
		if line == "" {
			return words, nil
		}
		word, rest, isPath := cutWindowsPath(line)
		if !isPath {
			word, rest, err = cutWord(line)
		}
		if err != nil {
			return nil, err
		}
		words = append(words, word)
		line = rest
	}
}

// pathRoot is a drive or the name of a server, before a single backslash.
const pathRoot = `(?:[A-Za-z]:|\\\\[^\\\s"]+)\\`

var (
	// quotedPath matches a path from its root in double quotes, perhaps as the value of a flag.
	quotedPath = regexp.MustCompile(`^(--[\w-]+=)?"(` + pathRoot + `(?:[^\\"][^"]*)?)"(?:[ \t]|$)`)
	bareWord   = regexp.MustCompile(`^([^ \t'"]+)(?:[ \t]|$)`)
	// pathSign matches a root, or a backslash that no shell needs because it precedes a letter, a digit, a dot
	// or an underscore.
	pathSign = regexp.MustCompile(`^(?:--[\w-]+=)?` + pathRoot + `[^\\]|(?:^|[^\\])(?:\\\\)*\\[\pL\pN._]`)
)

// cutWindowsPath returns the first word of a line and the rest, if that word is a path of Windows. Words whose
// backslashes are doubled, or escape only spaces and punctuation, are not.
func cutWindowsPath(line string) (path, rest string, ok bool) {
	if m := quotedPath.FindStringSubmatch(line); m != nil {
		return m[1] + m[2], line[len(m[0]):], true
	}
	if m := bareWord.FindStringSubmatch(line); m != nil && pathSign.MatchString(m[1]) {
		return m[1], line[len(m[0]):], true
	}
	return "", line, false
}

// cutWord returns the first word of a line by the rules of a POSIX shell, and the rest.
func cutWord(line string) (first, rest string, err error) {
	var word strings.Builder
	var quote rune
	escaped := false
	for i, r := range line {
		switch {
		case escaped:
			if quote == '"' && !strings.ContainsRune("\"\\$`", r) {
				word.WriteRune('\\') // the backslash is literal
			}
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			escaped = true
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote = r
		case r == ' ' || r == '\t':
			return word.String(), line[i:], nil
		default:
			word.WriteRune(r)
		}
	}
	if quote != 0 {
		return "", "", fmt.Errorf("a quote %c is not closed", quote)
	}
	if escaped {
		word.WriteRune('\\')
	}
	return word.String(), "", nil
}
