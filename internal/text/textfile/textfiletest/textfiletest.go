// Package textfiletest writes a text in the ways in which editors and shells save it.
package textfiletest

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// Variants returns files that have the same text, by a description. The text must begin with ASCII.
func Variants(text string) map[string]string {
	const mark = "\uFEFF"
	windows := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"CRLF":                          windows,
		"UTF-8 with a mark":             mark + text,
		"UTF-8 with a mark and CRLF":    mark + windows,
		"UTF-16LE with a mark and CRLF": inUTF16(mark+windows, binary.LittleEndian),
		"UTF-16BE with a mark":          inUTF16(mark+text, binary.BigEndian),
		"UTF-16LE":                      inUTF16(text, binary.LittleEndian),
		"UTF-16BE with CRLF":            inUTF16(windows, binary.BigEndian),
	}
}

func inUTF16(text string, order binary.AppendByteOrder) string {
	var file []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		file = order.AppendUint16(file, unit)
	}
	return string(file)
}
