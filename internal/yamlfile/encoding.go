package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/text/textfile"
)

// decodeText returns the text of a file in UTF-8, with the line breaks of Unix. It returns an error for a
// code page, because the same byte is a different character in each of them.
func (f File) decodeText(data []byte) ([]byte, error) {
	if e := textfile.Detect(data); e.Codec != nil && len(data)%2 != 0 {
		return nil, f.invalid(1, "the file begins in "+strings.ToUpper(e.Name)+", but has an odd number of bytes", "saving the file as UTF-8")
	}
	data = textfile.Decode(data)
	data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	for at := 0; at < len(data); {
		r, size := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && size == 1 {
			msg := fmt.Sprintf("the byte %#x is not UTF-8; in Windows-1252 it is %c", data[at], windows1252(data[at]))
			return nil, f.invalid(1+bytes.Count(data[:at], []byte("\n")), msg,
				"saving the file as UTF-8 (in Notepad: Save as, Encoding), or iconv -f WINDOWS-1252 -t UTF-8 FILE")
		}
		at += size
	}
	return data, nil
}

// escape matches an escape sequence of JSON, and two that are a surrogate pair as one.
var escape = regexp.MustCompile(`(?i)\\(?:u(d[89ab][0-9a-f]{2})\\u(d[c-f][0-9a-f]{2})|.)`)

// joinSurrogates replaces the surrogate pairs in valid JSON by their characters, because YAML has no
// surrogate pairs.
func joinSurrogates(data []byte) []byte {
	return escape.ReplaceAllFunc(data, func(found []byte) []byte {
		var high, low rune
		if n, _ := fmt.Sscanf(string(found), `\u%x\u%x`, &high, &low); n < 2 {
			return found
		}
		return []byte(string(utf16.DecodeRune(high, low)))
	})
}

// windows1252 returns the character of a byte above 0x7F. It equals Latin-1 from 0xA0 on.
func windows1252(b byte) rune {
	const low = "€\uFFFD‚ƒ„…†‡ˆ‰Š‹Œ\uFFFDŽ\uFFFD\uFFFD‘’“”•–—˜™š›œ\uFFFDžŸ" // from 0x80 to 0x9F
	if b >= 0xA0 {
		return rune(b)
	}
	return []rune(low)[b-0x80]
}
