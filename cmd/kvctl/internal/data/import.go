package data

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/transfer"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// importing holds the flags of kvctl import.
type importing struct {
	transferring
	options                  rowfile.Options
	header, noHeader, dryRun bool
	quotes, noQuotes         bool
	skipLines                int
}

// importedJSON is the output of import with -o json.
type importedJSON struct {
	Outcome  store.Outcome `json:"outcome"`
	File     string        `json:"file"`
	Keyspace string        `json:"keyspace"`
	DryRun   bool          `json:"dry_run,omitempty"`
	rowfile.Layout
	Rows       int            `json:"rows"`
	Written    transfer.Lines `json:"written"`
	Unknown    transfer.Lines `json:"unknown"`
	NotWritten int            `json:"not_written"`
	Skipped    int            `json:"skipped_lines"`
	Repeated   int            `json:"repeated_keys"`
	Bad        int            `json:"bad"`
	BadRows    []badRowJSON   `json:"bad_rows,omitempty"` // the first ones
	Error      *cli.ErrorJSON `json:"error,omitempty"`
}

type badRowJSON struct {
	Line    int    `json:"line"`
	Object  int    `json:"object,omitempty"`
	Message string `json:"message"`
}

// Import returns the command kvctl import.
func (cs *Commands) Import() *cobra.Command {
	im := &importing{transferring: transferring{access: cs.access()}}
	cmd := &cobra.Command{
		Use: "import KEYSPACE FILE", Short: "load JSON, CSV, TSV, or an export of Consul or etcd", Args: cli.RangeArgs(2, 2),
		Long: `import writes the rows of a file to a keyspace that exists. It reads the JSON lines of kvctl export,
JSON arrays, the exports of Consul and etcd, responses of Consul's HTTP API, and CSV and TSV as
spreadsheets save them. It detects the format, the encoding, the delimiter and the header.
The FILE - is standard input, which is first copied to a temporary file (TMPDIR).

The whole file is checked first: if a row is bad, nothing is written. A row replaces the content of
its key, the last row of a key wins, and other keys stay. So an import can be repeated, even for
counters. If it fails or is interrupted, it prints which lines were written.

In a keyspace of sets, a row of a table adds its value as a member. In one of maps, it sets a field.`,
		Example: `  kvctl import orders orders.jsonl
  kvctl import prices prices.csv --key Article --value Price --dry-run
  kvctl import prices prices.tsv --no-header --key 1 --value 3
  consul kv export | kvctl import config -
  etcdctl get "" --prefix -w json | kvctl import config -
  gunzip <orders.jsonl.gz | kvctl import orders -`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := im.setOptions(cmd); err != nil {
				return err
			}
			return im.run(cmd.Context(), args[0], args[1])
		},
	}
	f := cmd.Flags()
	f.StringVar(&im.options.Key, "key", "", `column of the keys: its name, or its number from 1 (default "key")`)
	f.StringVar(&im.options.Value, "value", "", `column of the values (default "value")`)
	f.StringVar(&im.options.Field, "field", "", `maps: column of the names of the fields (default "field")`)
	f.BoolVar(&im.header, "header", false, "the table has a header; needed only if no column is given by name")
	f.BoolVar(&im.noHeader, "no-header", false, "every row of the table is data")
	f.IntVar(&im.skipLines, "skip-lines", 0, "number of title lines at the top; other rows above the header are data (default: detected)")
	f.BoolVar(&im.quotes, "quotes", false, "quotes enclose cells, even where a row of TSV has another reading")
	f.BoolVar(&im.noQuotes, "no-quotes", false, "quotes are a part of the text, as in the output of awk or paste")
	f.StringVar(&im.options.Delimiter, "delimiter", "", "character between the cells, or tab (default: detected among tab , ; |)")
	f.StringVar(&im.options.Encoding, "encoding", "", "of a file without a byte-order mark, such as windows-1250 (default: detected)")
	f.BoolVar(&im.dryRun, "dry-run", false, "check the file and show how it is read; write nothing")
	im.addFlags(cmd, "counters: import even if a replica is unreachable; rows of an earlier import may count twice")
	cli.Complete(cmd, "delimiter", "tab", ",", ";")
	cli.Complete(cmd, "encoding", "utf-8", "utf-16le", "windows-1250", "windows-1251", "windows-1252", "macintosh")
	return cmd
}

// setOptions completes im.options from the flags. It returns Invalid if they are not valid together.
func (im *importing) setOptions(cmd *cobra.Command) error {
	switch {
	case im.header && im.noHeader:
		return cli.Invalid("--header and --no-header exclude each other", "only one of them")
	case im.header:
		im.options.Header = rowfile.HasHeader
	case im.noHeader:
		im.options.Header = rowfile.NoHeader
	}
	switch {
	case im.quotes && im.noQuotes:
		return cli.Invalid("--quotes and --no-quotes exclude each other", "only one of them")
	case im.quotes:
		im.options.Quoting = rowfile.HasQuotes
	case im.noQuotes:
		im.options.Quoting = rowfile.NoQuotes
	}
	if im.skipLines < 0 {
		return cli.Invalid("--skip-lines is %d, it must be at least 0", "--skip-lines 1", im.skipLines)
	}
	if cmd.Flags().Changed("skip-lines") {
		im.options.SkipLines = &im.skipLines
	}
	return nil
}

func (im *importing) run(ctx context.Context, keyspace, path string) error {
	return im.withKeyspace(ctx, keyspace, func(ctx context.Context, k *transfer.Keyspace) error {
		in, err := im.ui.OpenSeekableInput(ctx, path)
		if err != nil {
			return err
		}
		defer in.Close()
		out := &importedJSON{File: path, Keyspace: keyspace, DryRun: im.dryRun}
		checked, err := im.check(k, in, out)
		if err != nil {
			return err
		}
		if out.Bad > 0 {
			err = badRowsError(checked, out)
		} else if !im.dryRun {
			err = im.write(ctx, k, checked, out)
		}
		return im.finish(out, err)
	})
}

// check reads the whole file, and describes it in out.
func (im *importing) check(k *transfer.Keyspace, in io.ReadSeeker, out *importedJSON) (*transfer.Checked, error) {
	im.options.Kind = k.Kind()
	file, err := rowfile.Open(in, im.options)
	if err != nil {
		return nil, err
	}
	if !im.ui.WantsJSON() {
		im.ui.Progress("(%s)", describeLayout(file.Layout))
	}
	if file.Layout.Guessed {
		im.warn("the file is not UTF-8 and is read as " + file.Layout.Encoding + "; --encoding selects another")
	}
	progress := im.ui.ProgressEvery(time.Second)
	checked, err := k.Check(file, func(rows int) { progress("(%d rows checked so far)", rows) })
	if err != nil {
		return nil, err
	}
	out.Layout, out.Rows, out.NotWritten, out.Bad = file.Layout, checked.Rows, checked.Rows, checked.Bad
	out.Skipped, out.Repeated = checked.Skipped, checked.Repeated
	return checked, nil
}

// describeLayout returns in words how a file is read.
func describeLayout(l rowfile.Layout) string {
	switch l.Format {
	case rowfile.CSV:
		return describeTable(l)
	case rowfile.Consul:
		return "export of Consul, values decoded from base64"
	case rowfile.Etcd:
		return "export of etcd, keys and values decoded from base64"
	case rowfile.JSON:
		return "JSON, " + l.Encoding + ", values as text"
	}
	return "JSON lines, " + l.Encoding + ", values as text"
}

// describeTable returns in words how a table is read.
func describeTable(l rowfile.Layout) string {
	name, header := "CSV", "no header"
	if l.Delimiter == "\t" {
		name = "TSV"
	}
	if l.HeaderLine > 0 {
		header = fmt.Sprintf("header in line %d", l.HeaderLine)
	}
	parts := []string{name, l.Encoding, fmt.Sprintf("delimiter %q", l.Delimiter), header}
	for _, c := range l.Columns {
		part := fmt.Sprintf("%s from column %d", c.Role, c.Number)
		if c.Name != "" {
			part += fmt.Sprintf(" %.40q", c.Name)
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// badRowsError lists the bad rows in out, and returns an error that names them.
func badRowsError(checked *transfer.Checked, out *importedJSON) error {
	msg := fmt.Sprintf("%s has %s of %d; nothing was written", cli.InputName(out.File), format.Count(checked.Bad, "bad row"), checked.Rows)
	for _, bad := range checked.FirstBad {
		out.BadRows = append(out.BadRows, badRowJSON{bad.Line, bad.Object, bad.Err.Msg})
		msg += "\n" + bad.Error()
	}
	if more := checked.Bad - len(checked.FirstBad); more > 0 {
		msg += fmt.Sprintf("\nand %d more", more)
	}
	return &store.Error{Code: store.Invalid, Msg: msg, Try: hint.Word(checked.FirstBad[0].Err, hint.Kvctl)}
}

// write imports the file, and records in out what became of its rows.
func (im *importing) write(ctx context.Context, k *transfer.Keyspace, checked *transfer.Checked, out *importedJSON) error {
	progress := im.ui.ProgressEvery(time.Second)
	report, err := k.Import(ctx, checked, func(rows int) { progress("(%d of %d rows written)", rows, checked.Rows) })
	out.Written, out.Unknown, out.NotWritten = report.Written, report.Unknown, report.NotWritten()
	if err == nil {
		return nil
	}
	if !im.ui.WantsJSON() {
		printOutcomes(im.ui.Out, out)
	}
	if out.Written.Rows+out.Unknown.Rows == 0 {
		return err
	}
	// The codes of other errors would say that nothing was changed.
	incomplete := &store.Error{Code: store.Unknown, Msg: "the import is incomplete", Cause: err, Try: "the same again: an import can be repeated"}
	if e, ok := errors.AsType[*store.Error](err); ok && !e.Code.Retryable() && e.Code != store.Canceled {
		incomplete.Try = cli.Advice(err) + "; then " + incomplete.Try
	}
	return incomplete
}

// printOutcomes prints what became of the rows of an import that has failed.
func printOutcomes(w io.Writer, out *importedJSON) {
	if out.Written.Rows+out.Unknown.Rows == 0 {
		fmt.Fprintln(w, "nothing was written")
		return
	}
	if out.Written.Rows > 0 {
		fmt.Fprintf(w, "written: %s, %v\n", format.Count(out.Written.Rows, "row"), out.Written)
	}
	if out.Unknown.Rows > 0 {
		fmt.Fprintf(w, "perhaps written, or in part: %s, %v\n", format.Count(out.Unknown.Rows, "row"), out.Unknown)
	}
	if out.NotWritten > 0 {
		fmt.Fprintf(w, "not written: %s, all others\n", format.Count(out.NotWritten, "row"))
	}
}

// finish prints the result, or the error.
func (im *importing) finish(out *importedJSON, err error) error {
	out.Outcome, out.Error = cli.OutcomeOf(err), cli.Describe(err)
	return im.ui.Finish(out, err, func() {
		text := "%s %s of %s written to keyspace %s\n"
		if im.dryRun {
			text = "%s %s of %s can be imported into keyspace %s; nothing was written\n"
		}
		fmt.Fprintf(im.ui.Out, text, im.ui.Green("✓"), format.Count(out.Rows, "row"), cli.InputName(out.File), out.Keyspace)
		printCounts(im.ui.Out, out)
	})
}

// printCounts prints why a file has more lines than it gives keys.
func printCounts(w io.Writer, out *importedJSON) {
	if out.Skipped > 0 {
		fmt.Fprintf(w, "skipped: %s, empty, titles or repeated headers\n", format.Count(out.Skipped, "line"))
	}
	switch repeated := format.Count(out.Repeated, "row"); {
	case out.Rows > transfer.MaxCompared:
		fmt.Fprintf(w, "repeated keys: %s among the first %d; the last row of a key wins\n", repeated, transfer.MaxCompared)
	case out.Repeated > 0:
		fmt.Fprintf(w, "repeated keys: %s; the last row of a key wins\n", repeated)
	}
}
