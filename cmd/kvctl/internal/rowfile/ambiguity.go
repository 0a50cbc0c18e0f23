package rowfile

import (
	"bytes"
	"fmt"
	"slices"
)

// checkTitles looks for a second reading of the records above the header, which are to be skipped. It
// returns Invalid if nothing tells them from the rest of the table, and sets t.warning if they only
// probably are titles. named reports whether the header was recognized by its names.
func (t *table) checkTitles(sample []record, named bool) error {
	at := slices.IndexFunc(sample, func(r record) bool { return r.line == t.headerLine })
	if at <= 0 || t.dataAbove {
		return nil
	}
	titles, header := sample[:at], sample[at]
	last := titles[at-1]
	setApart := last.line+last.lines < header.line || slices.ContainsFunc(titles, record.isCaption)

	doubt := fmt.Sprintf("line %d could be the header, or data below a header in line %d", header.line, last.line)
	try := fmt.Sprintf("--skip-lines %d, with --header if line %d is the header, or with --no-header if it is data", header.line-1, header.line)
	if named {
		i := slices.IndexFunc(titles, t.couldBeData)
		if i < 0 {
			return nil
		}
		setApart = setApart || titles[0].width() != header.width()
		doubt = fmt.Sprintf("line %d, above the header in line %d, could be a title or data", titles[i].line, header.line)
		try = fmt.Sprintf("--skip-lines %d for titles, or --skip-lines %d for data", header.line-1, titles[i].line-1)
	}
	if !setApart {
		return invalid(try, "%s", doubt)
	}
	t.warning = fmt.Sprintf("%s; the lines before line %d are skipped; to decide, use %s", doubt, header.line, try)
	return nil
}

// isCaption reports whether a record is a comment or has no delimiter.
func (r record) isCaption() bool {
	return len(r.cells) == 1 || bytes.HasPrefix(r.cells[0], []byte("#"))
}

// couldBeData reports whether a record has a key, and text in another cell.
func (t *table) couldBeData(r record) bool { return t.hasKey(r.cells) && r.filled() > 1 }

// hasKey reports whether the cells include all columns that are used, with a key that is not blank.
func (t *table) hasKey(cells [][]byte) bool {
	missing := func(c Column) bool { return c.Number > len(cells) }
	return !slices.ContainsFunc(t.columns, missing) && !isBlank(cells[t.columns[0].Number-1])
}

// checkQuotes looks for a second reading of a record with quotes. Files with commas or semicolons follow
// RFC 4180, but other delimiters are also written by programs that never quote, such as awk. It returns a
// *BadRow if the readings have different rows, and adds a warning if they have different texts.
func (t *table) checkQuotes(r record, summary *Summary) error {
	const try = "--quotes if quotes enclose cells, or --no-quotes if they are a part of the text"
	if !r.quoted || t.quoting != QuotesIfClear || t.delimiter == ',' || t.delimiter == ';' {
		return nil
	}
	if t.couldBeSeveralRows(r) {
		return badLine(r.line, invalid(try, "lines %d to %d could be one row with a quoted cell, or several rows", r.line, r.line+r.lines-1))
	}
	summary.note("the quotes around a cell are removed; --quotes confirms that, and --no-quotes keeps them", Position{Line: r.line})
	return nil
}

// couldBeSeveralRows reports whether a cell has line breaks and delimiters, and both the first and the last
// line of the record would be rows without quoting.
func (t *table) couldBeSeveralRows(r record) bool {
	delimiter := []byte{t.delimiter}
	spansRows := func(cell []byte) bool { return bytes.ContainsRune(cell, '\n') && bytes.Contains(cell, delimiter) }
	if !slices.ContainsFunc(r.cells, spansRows) {
		return false
	}
	text := bytes.Join(r.cells, delimiter)
	first, last := text[:bytes.IndexByte(text, '\n')], text[bytes.LastIndexByte(text, '\n')+1:]
	return t.hasKey(bytes.SplitN(first, delimiter, t.width+1)) && t.hasKey(bytes.SplitN(last, delimiter, t.width+1))
}
