package rowfile

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"
)

// read returns a line for each row of the text and for each error.
func read(text string, o Options) string {
	f, err := Open(strings.NewReader(text), o)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for row, err := range f.Rows() {
		if err != nil {
			lines = append(lines, err.Error())
		} else {
			lines = append(lines, fmt.Sprintf("%s=%s%s", row.Key, row.Values[0].Name, row.Values[0].Data))
		}
	}
	return strings.Join(lines, "|")
}

func TestVariantsOfATableGiveTheSameRows(t *testing.T) {
	const plain = "key,value\nkäse,\"a,\"\"b\"\";\nc\"\n{t}5\" disk,\n"
	semicolons := "key;value\nkäse;\"a,\"\"b\"\";\nc\"\n{t}5\" disk;\n"
	utf16 := func(order unicode.Endianness, mark unicode.BOMPolicy) string {
		text, _ := unicode.UTF16(order, mark).NewEncoder().String(plain)
		return text
	}
	for name, text := range map[string]string{
		"plain":            plain,
		"semicolons":       semicolons,
		"tabs":             "key\tvalue\nkäse\t\"a,\"\"b\"\";\nc\"\n{t}5\" disk\t\n",
		"CRLF":             strings.ReplaceAll(plain, "\n", "\r\n"),
		"CR":               strings.ReplaceAll(plain, "\n", "\r"),
		"no last line end": strings.TrimSuffix(plain, "\n"),
		"byte-order mark":  byteOrderMark + plain,
		"UTF-16LE":         utf16(unicode.LittleEndian, unicode.UseBOM),
		"UTF-16BE":         utf16(unicode.BigEndian, unicode.UseBOM),
		"UTF-16, no mark":  utf16(unicode.LittleEndian, unicode.IgnoreBOM),
		"Windows-1252":     strings.ReplaceAll(plain, "ä", "\xe4"),
		"sep line":         "sep=;\r\n" + semicolons,
		"title":            "Stock, as of May;\nPrinted;today\n;\n" + semicolons,
		"empty rows":       "\n" + strings.Replace(plain, "\n", "\n,\n\n", 1) + " , \n",
		"other columns":    "Value,note,KEY,\n\"a,\"\"b\"\";\nc\",x,käse,\n,y,{t}5\" disk,\n",
		"padded":           "key, value\nkäse, \"a,\"\"b\"\";\nc\"\n{t}5\" disk, \n",
	} {
		if got := read(text, Options{}); got != "käse=a,\"b\";\nc|{t}5\" disk=" {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestColumnsAreSelectedAndBadInputIsNamed(t *testing.T) {
	for _, c := range []struct {
		text string
		o    Options
		want string
	}{
		{"id;x;price\na;1;2,5\n", Options{Key: "ID", Value: "3"}, "a=2,5"},
		{"a;1,5\nb;2\n", Options{Header: NoHeader}, "a=1,5|b=2"},
		{",price\na,1\nb,2\n", Options{Header: HasHeader}, "a=1|b=2"},
		{",price\na,1\n", Options{Key: "1", Value: "price"}, "a=1"},
		{"key,field,value\nu,town,Rome\n", Options{Kind: Fields}, "u=townRome"},
		{"key,value\na,\xcf\xf0\xe8\xe2\xe5\xf2\n", Options{Encoding: "windows-1251"}, "a=Привет"},
		{"key,value\na,\xcf\xf0\xe8\xe2\xe5\xf2\n", Options{}, "does not look like Windows-1252"},
		{"key,value\nä,ö\nb,\xff\n", Options{}, "line 3: the value is not valid UTF-8"},
		{"a,1\nb,2\n", Options{}, `no header has the columns key, value: line 1 has "a", "1"`},
		{"a,1\nb,2\n", Options{Key: "1", Value: "2"}, "not known whether the file has a header"},
		{"a,1,x\n", Options{Header: NoHeader}, "does not have just the columns"},
		{"a;1,5\n", Options{Header: NoHeader}, "the delimiter could be"},
		{"key,value,value\na,1,2\n", Options{}, `2 columns named "value"`},
		{"key,value\na,\"1\n2\"\nb,1,5\nc,3\n", Options{}, "line 4: the row has 3 cells, the table has 2 columns|c=3"},
		{"key,value\na\n", Options{}, "line 2: the row ends before column 2"},
		{"key,value\na,\"1\nb,2\n", Options{}, "line 2: a quote is never closed"},
		{"key,value\na,\"1\"x\n", Options{}, "line 2: a quoted cell has text after"},
		{"key,value\na,1\nkey,value\n", Options{}, "line 3: the row repeats the header"},
		{"key,value\na,\"" + strings.Repeat("x", maxRecord+2*bufferBytes), Options{Delimiter: ","}, "line 2: the row has more than 16 MiB"},
		{"PK\x03\x04", Options{}, "a workbook"},
		{`[{"key":"a"}]`, Options{}, "line 1 (object 1): the object must have either"},
		{`{"key":"a","value":"\ud83d\ude00\\ud800"}`, Options{}, `a=😀\ud800`},
		{`{"key":"a","value":"\ud800"}`, Options{}, "line 1: the row is not valid Unicode"},
		{`{"key":"a","value":"v","ttl":5}`, Options{}, `unknown field "ttl"`},
		{`{"key":"a","value":"v","ttl_ms":0}`, Options{}, "it must be between 1 and"},
		{`{"key":"a","value":7}`, Options{}, `"value" must not be the JSON number`},
		{`{"key":"a"}`, Options{}, "must have either a value"},
		{"{\"key\":\"a\",\"value\":\"\"}\n\n{\"key\":\"b\",\"val", Options{}, "a=|line 3: the line ends within its object"},
		{string(AppendIncomplete(nil, "no leader")), Options{}, "has failed here"},
	} {
		if got := read(c.text, c.o); !strings.Contains(got, c.want) {
			t.Errorf("%.60q with %+v:\n got %.200q\nwant %q", c.text, c.o, got, c.want)
		}
	}
}

func TestJSONLinesAreReadBackExactly(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		want := Row{Position: Position{Line: 1}, Key: rapid.String().Draw(t, "key"), Kind: rapid.SampledFrom([]Kind{Single, Siblings, Members, Fields}).Draw(t, "kind")}
		for range min(1+int(want.Kind), 2) {
			v := Value{TTL: rapid.SampledFrom([]time.Duration{0, time.Second}).Draw(t, "ttl")}
			if want.Kind >= Members {
				v.Name = rapid.String().Draw(t, "name")
			}
			if want.Kind != Members {
				v.Data = append([]byte(rapid.String().Draw(t, "text")), rapid.SliceOfN(rapid.Byte(), 0, 1).Draw(t, "byte")...)
			}
			want.Values = append(want.Values, v)
		}
		line := AppendJSON(nil, want)
		f, err := Open(bytes.NewReader(line), Options{})
		if err != nil {
			t.Fatal(err)
		}
		var got []Row
		for row, err := range f.Rows() {
			if got = append(got, row); err != nil {
				t.Fatal(err)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint([]Row{want}) {
			t.Fatalf("%s is read as %v, want %v", line, got, want)
		}
	})
}
