package yamlfile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"regexp"
	"unicode/utf16"
	"unicode/utf8"
)

// decodeText returns the text of a file in UTF-8, without a byte-order mark and with the line breaks
// of Unix. It reads UTF-8 and UTF-16. It returns an error for other encodings, because the same byte
// is a different character in each of them.
func (f File) decodeText(data []byte) ([]byte, error) {
	if order := utf16Order(data); order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		data = []byte(string(utf16.Decode(units)))
	}
	data = bytes.TrimPrefix(data, []byte("\uFEFF"))
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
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

// utf16Order returns the byte order of a text in UTF-16, or nil if the text is in another encoding.
// Without a byte-order mark, a zero byte beside the first character tells it, as in YAML 1.2,
// section 5.2.
func utf16Order(data []byte) binary.ByteOrder {
	if len(data) < 2 || len(data)%2 != 0 {
		return nil
	}
	switch first, second := data[0], data[1]; {
	case first == 0xFF && second == 0xFE, first != 0 && second == 0:
		return binary.LittleEndian
	case first == 0xFE && second == 0xFF, first == 0 && second != 0:
		return binary.BigEndian
	}
	return nil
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
