package challenge

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// foldCase returns a form of a text that is the same in upper and lower case. Beyond Unicode's case folding, it
// ignores the dot of the Turkish i, and Greek accents, which capitals do not have.
func foldCase(text string) string {
	var letter rune // to which marks belong
	return norm.NFC.String(strings.Map(func(r rune) rune {
		switch {
		case !unicode.IsMark(r):
			letter = unicode.ToLower(unicode.ToUpper(r))
			return letter
		case letter == 'i' && r == '\u0307', unicode.Is(unicode.Greek, letter):
			return -1
		}
		return r
	}, norm.NFD.String(cases.Fold().String(text))))
}

var (
	// letterLike removes the apostrophes and the Arabic dash that Unicode counts as letters, and the accent ´
	// in the form that NFKC gives it.
	letterLike   = strings.NewReplacer("ʼ", "", "ʻ", "", "ʹ", "", "ʾ", "", "ʿ", "", "\u0640", "", " \u0301", "")
	leadingZeros = regexp.MustCompile(`(^|\D)0+(\d)`)
)

func separatesWords(r rune) bool { return !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Number) }

// compact returns a text without case, punctuation, spaces and leading zeros.
func compact(text string) string {
	words := strings.FieldsFunc(foldCase(letterLike.Replace(studentID(text))), separatesWords)
	return leadingZeros.ReplaceAllString(strings.Join(words, ""), "$1$2")
}

// maxNameParts limits the cells that a compact name consists of, and the words that can move to its end.
const maxNameParts = 4

// compactForms returns the compact forms of a cell. A name may begin with any of its first words, so that
// "O'Neil, Ann" also has the form annoneil.
func compactForms(text string) []string {
	forms := []string{compact(text)}
	words := strings.FieldsFunc(text, separatesWords)
	for i := 1; i < len(words) && i <= maxNameParts && !isIdentifier(text); i++ {
		forms = append(forms, compact(strings.Join(slices.Concat(words[i:], words[:i]), " ")))
	}
	return forms
}

// matchCompact is like match for the compact form of a name. used has the parts that precede the name.
func (e *entry) matchCompact(name string, used []int) (columns []int) {
	if name == "" {
		for _, i := range used {
			columns = append(columns, e.parts[i].column)
		}
		slices.Sort(columns)
		return slices.Compact(columns)
	}
	if len(used) == maxNameParts {
		return nil
	}
	var tried []string
	for i, p := range e.parts {
		for _, form := range p.forms {
			rest, ok := strings.CutPrefix(name, form)
			if !ok || form == "" || slices.Contains(used, i) || slices.Contains(tried, form) || splitsNumber(form, rest) {
				continue
			}
			tried = append(tried, form)
			if columns = e.matchCompact(rest, append(used, i)); columns != nil {
				return columns
			}
		}
	}
	return nil
}

// splitsNumber reports whether head ends and tail begins with a digit.
func splitsNumber(head, tail string) bool {
	return strings.TrimRightFunc(head, unicode.IsDigit) != head && strings.TrimLeftFunc(tail, unicode.IsDigit) != tail
}
