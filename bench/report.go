package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
)

// print writes the table, and with -json that as well.
func (o options) print(rows []row, versions []string) error {
	table := os.Stdout
	if o.json {
		table = os.Stderr
	}
	write := o.text
	if o.markdown {
		write = o.markdownTable
	}
	if err := write(table, rows, versions); err != nil || !o.json {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(rows)
}

// legend explains a cell, such as "1.28 × (7 264 : 5 671)".
const legend = "Each cell is the ratio, then dialkv's figure and the peer's. Bytes are those of one server:\n" +
	"written for each byte that was put, and kept on disk for each byte of the current values.\n" +
	"Reads of the engine, log entries and syncs are those of all nodes of dialkv, for each request.\n" +
	"A row of events counts each delivery as a request, which lasts from the put to the arrival."

func writeColumns(to io.Writer, table [][]string) error {
	w := tabwriter.NewWriter(to, 0, 0, 3, ' ', 0)
	for _, line := range table {
		fmt.Fprintln(w, strings.Join(line, "\t"))
	}
	return w.Flush()
}

func writeMarkdown(to io.Writer, table [][]string) error {
	w := bufio.NewWriter(to)
	for i, line := range table {
		fmt.Fprintf(w, "| %s |\n", strings.Join(line, " | "))
		if i == 0 {
			fmt.Fprintf(w, "|%s\n", strings.Repeat("---|", len(line)))
		}
	}
	return w.Flush()
}

func (o options) text(to io.Writer, rows []row, versions []string) error {
	if err := writeColumns(to, cells(rows)); err != nil {
		return err
	}
	_, err := fmt.Fprintf(to, "\n%s%s\n%s\n", notes(rows), legend, o.machine(versions))
	return err
}

func (o options) markdownTable(to io.Writer, rows []row, versions []string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s\n\n", o.machine(versions))
	_ = writeMarkdown(&b, cells(rows)) // a Builder never fails
	if text := notes(rows); text != "" {
		fmt.Fprintf(&b, "\n%s", text)
	}
	_, err := io.WriteString(to, b.String())
	return err
}

// notes has a line for each result that does not fit the table, such as attempts that failed.
func notes(rows []row) string {
	var b strings.Builder
	for _, r := range rows {
		if r.Crash != nil {
			fmt.Fprintf(&b, "%s: a node had at most %d MiB resident, and served %.1f s after kill -9.\n", r.title(), r.Crash.PeakMemory>>20, r.Crash.Restart)
		}
		if r.Memory != nil {
			fmt.Fprintf(&b, "%s: kvctl had at most %d MiB resident, and %d MiB for a tenth of the rows.\n", r.title(), r.Memory.All>>20, r.Memory.Tenth>>20)
		}
		if m := r.Migration; m != nil {
			fmt.Fprintf(&b, "%s: one migration took %.1f s, with a pause of %.0f ms; the longest call took %.0f ms, and %d of %s failed; kvctl had at most %d MiB resident.\n",
				r.title(), m.Duration/1000, m.Paused, m.Longest, m.Failed, count(int64(m.Calls)), m.Memory>>20)
		}
		if len(watchedPrefixes(r)) > 0 {
			fmt.Fprintf(&b, "%s: watches reported Unavailable %s times, and %s other errors; the peer's reported %s errors.\n",
				r.title(), count(r.WatchErrors.Unavailable), count(r.WatchErrors.Other), count(r.PeerWatchErrors.Other))
		}
		if r.Idle != nil {
			fmt.Fprintf(&b, "%s: without puts, all nodes together used %.1f %% of a core with %s watches, and %.1f %% with none.\n",
				r.title(), r.Idle.Watched, count(mostWatches), r.Idle.Unwatched)
		}
		if r.Failures+r.PeerFailures > 0 {
			fmt.Fprintf(&b, "%s, %s clients: %s attempts at dialkv and %s at %s failed and were repeated; their time counts.\n",
				r.title(), count(int64(r.Clients)), count(int64(r.Failures)), count(int64(r.PeerFailures)), cmp.Or(r.Against, "a peer"))
		}
	}
	return b.String()
}

// cells returns the table, with its head.
func cells(rows []row) [][]string {
	table := [][]string{{"dialkv", "peer", "clients", "requests/s", "p50, ms", "p99, ms", "server CPU, µs", "client CPU, µs", "bytes written", "bytes kept", "reads", "entries", "syncs"}}
	for _, r := range rows {
		cell := func(ratio, ours, peer float64, digits int) string {
			if ours < 10 { // otherwise the rounded figures would have another quotient
				digits = 2
			}
			switch {
			case ours == 0:
				return ""
			case ratio == 0:
				return number(ours, digits)
			}
			return fmt.Sprintf("%.2f × (%s : %s)", ratio, number(ours, digits), number(peer, digits))
		}
		rateDigits := 0
		if r.Ours.Ops < 100 {
			rateDigits = 1
		}
		table = append(table, append([]string{
			r.title(), strings.TrimSpace(r.Against + " " + operations[r.Op].theirs), count(int64(r.Clients)),
			cell(r.ratios.Ops, r.Ours.Ops, r.Peer.Ops, rateDigits),
			cell(r.ratios.P50, r.Ours.P50, r.Peer.P50, 2),
			cell(r.ratios.P99, r.Ours.P99, r.Peer.P99, 2),
			cell(r.ratios.CPU, r.Ours.CPU, r.Peer.CPU, 0),
			cell(r.ratios.ClientCPU, r.Ours.ClientCPU, r.Peer.ClientCPU, 0),
			cell(r.ratios.Written, r.Ours.Written, r.Peer.Written, 2),
			cell(r.ratios.Kept, r.Ours.Kept, r.Peer.Kept, 2),
		}, countCells(r.Counts, r.PeerCounts)...))
	}
	return table
}

// title names the operation, with the size of values and the number of keys where they are
// not the usual ones.
func (r row) title() string {
	name := strings.TrimSpace(operations[r.Op].ours + " " + r.Phase)
	if r.Value != 256 {
		name += ", " + strings.Replace(humanize.IBytes(uint64(r.Value)), ".0 ", " ", 1) + " values"
	}
	if r.Keys != usualKeys {
		name += ", " + count(int64(r.Keys)) + " keys"
	}
	return name
}

// machine describes when, how and on which machine the rows were measured.
func (o options) machine(versions []string) string {
	runs := fmt.Sprintf("medians of %d runs of %v", o.rounds, o.time)
	if o.rounds == 1 {
		runs = fmt.Sprintf("one run of %v", o.time)
	}
	if slices.ContainsFunc(o.rows, func(r row) bool { return strings.HasSuffix(r.Op, "space") }) {
		runs += fmt.Sprintf("; each load and overwrite runs once, and its bytes are counted %v later", o.wait)
	}
	if slices.ContainsFunc(o.rows, func(r row) bool { k := operations[r.Op].kind; return k == sustained || k == scaled }) {
		runs += "; many-put and long-put run once, with half as many puts as keys"
	}
	if slices.ContainsFunc(o.rows, func(r row) bool { return operations[r.Op].kind == resharding }) {
		runs += "; a resharding runs once"
	}
	if slices.ContainsFunc(o.rows, func(r row) bool { return operations[r.Op].kind == growing }) {
		runs += fmt.Sprintf("; a cluster grows once, its server CPU is that of the busiest node, and its 6 nodes are measured %v later", o.wait)
	}
	return measuredOn(versions) + "; " + runs + "."
}

// measuredOn names the date, the machine and the versions of the peers.
func measuredOn(versions []string) string {
	with := ""
	if len(versions) > 0 {
		with = ", with " + strings.Join(versions, " and ")
	}
	return fmt.Sprintf("Measured %s on %d cores%s, %s%s", time.Now().Format(time.DateOnly),
		runtime.NumCPU(), processor(), runtime.GOOS, with)
}

// processor returns the model's name where Linux knows it.
func processor() string {
	info, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(info)) {
		if name, model, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return " of " + strings.TrimSpace(model)
		}
	}
	return ""
}

func number(f float64, digits int) string {
	if f >= 1000 {
		return count(int64(f + 0.5))
	}
	return fmt.Sprintf("%.*f", digits, f)
}

// count writes 1234567 as 1 234 567.
func count(n int64) string { return strings.ReplaceAll(humanize.Comma(n), ",", " ") }
