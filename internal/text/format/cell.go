package format

import "strings"

// Cell returns a text for a CSV file that a spreadsheet does not take for a formula. It puts an
// apostrophe before a character that begins a formula, at the start and also after a semicolon, at
// which the spreadsheets of many countries split a line.
func Cell(text string) string {
	parts := strings.Split(text, ";")
	for i, part := range parts {
		if strings.IndexAny(strings.TrimLeft(part, " \"\t\r\n"), "=+-@＝＋－＠") == 0 {
			parts[i] = "'" + part
		}
	}
	return strings.Join(parts, ";")
}
