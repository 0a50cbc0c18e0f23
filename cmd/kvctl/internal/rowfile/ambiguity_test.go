package rowfile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// reading is a file with the expected result of reading it.
type reading struct {
	text    string
	o       Options
	rows    string // key=value for each good row, with | between them
	skipped int
	says    string // a part of the errors, their hints and the warnings; empty if there must be none
}

func (want reading) check(t *testing.T) {
	t.Helper()
	var rows, said []string
	refused := func(err error) { said = append(said, fmt.Sprintf("%v; try %s", err, store.AsError(err).Try)) }
	skipped := 0
	f, err := Open(strings.NewReader(want.text), want.o)
	if err != nil {
		refused(err)
	} else {
		for row, err := range f.Rows() {
			if err != nil {
				refused(err)
				continue
			}
			rows = append(rows, row.Key+"="+string(row.Values[0].Data))
		}
		said, skipped = append(said, f.Summary.Warnings()...), f.Summary.Skipped
	}
	if got := strings.Join(rows, "|"); got != want.rows || skipped != want.skipped {
		t.Errorf("%.100q: got %.100q and %d skipped lines, want %.100q and %d", want.text, got, skipped, want.rows, want.skipped)
	}
	if got := strings.Join(said, "\n"); !strings.Contains(got, want.says) || want.says == "" && got != "" {
		t.Errorf("%.100q: says %q, want %q", want.text, got, want.says)
	}
}

func TestLinesAboveTheHeaderAreAccountedFor(t *testing.T) {
	const sorted, unnamed, rowNames = "a,1\nkey,value\nm,2\n", "id,\na,1\nb,2\n", "name\tprice\n1\ttea\t3\n2\tmilk\t4\n"
	for _, r := range []reading{
		{text: "Prices\n\nkey,value\na,1\n,\n \n", rows: "a=1", skipped: 4},
		{text: "sep=;\r\"Prices\rin May\";\rkey;value\ra;1\r", rows: "a=1", skipped: 3},
		{text: sorted, says: "--skip-lines 1 for titles, or --skip-lines 0 for data"},
		{text: sorted, o: Options{SkipLines: new(0)}, rows: "a=1|m=2"},
		{text: sorted, o: Options{SkipLines: new(1)}, rows: "m=2", skipped: 1},
		{text: "Printed,today\n\nkey,value\nm,2\n", rows: "m=2", skipped: 2, says: "line 1, above the header in line 3"},
		{text: "Prices\n" + sorted, rows: "m=2", skipped: 2, says: "--skip-lines 1 for data"},
		{text: unnamed, o: Options{Header: HasHeader}, says: "line 2 could be the header, or data"},
		{text: unnamed, o: Options{Header: HasHeader, SkipLines: new(0)}, rows: "a=1|b=2"},
		{text: rowNames, o: Options{Header: HasHeader, Key: "2", Value: "3"}, says: "--skip-lines 1, with --header"},
		{text: rowNames, o: Options{Header: HasHeader, Key: "2", Value: "3", SkipLines: new(0)}, says: "no header has"},
		{text: rowNames, o: Options{Header: NoHeader, Key: "2", Value: "3", SkipLines: new(1)}, rows: "tea=3|milk=4", skipped: 1},
	} {
		r.check(t)
	}
}

func TestQuotesWithTwoReadingsNameTheFlag(t *testing.T) {
	const albums = "key\tvalue\na\t\"Songs\nb\tSingle 12\"\n"
	for _, r := range []reading{
		{text: albums, says: "lines 2 to 3 could be one row with a quoted cell, or several rows; try --quotes"},
		{text: strings.ReplaceAll(albums, "\t", "|"), says: "--no-quotes"},
		{text: albums, o: Options{Quoting: NoQuotes}, rows: `a="Songs|b=Single 12"`},
		{text: albums, o: Options{Quoting: HasQuotes}, rows: "a=Songs\nb\tSingle 12"},
		{text: strings.Replace(albums, "key", `"key"`, 1), rows: "a=Songs\nb\tSingle 12"},
		{text: "key\tvalue\tnote\na\t1\t\"\nb\t2\t\"\n", says: "several rows"},
		{text: "key\tvalue\na\t\"Heroes\"\n", rows: "a=Heroes", says: "--no-quotes keeps them; rows with it: 1, the first in line 2"},
		{text: "key\tvalue\na\t\"all:\n\tmake\"\n", rows: "a=all:\n\tmake", says: "--quotes confirms"},
		{text: "key\tvalue\na\t\"Heroes\" live\n", says: "--no-quotes"},
		{text: "key,value\na,\"Via Appia\nRome, Italy\"\n", rows: "a=Via Appia\nRome, Italy"},
	} {
		r.check(t)
	}
}
