package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/mattn/go-isatty"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

// errorJSON is an error in -o json.
type errorJSON struct {
	Code         store.Code `json:"code"`
	Message      string     `json:"message"`
	Retryable    bool       `json:"retryable"`
	MaybeApplied bool       `json:"maybe_applied"`
	Try          string     `json:"try"`
}

// report prints the error that ended a command, and a hint.
func (a *app) report(err error) {
	if a.output == "json" {
		a.json(struct {
			Outcome store.Outcome `json:"outcome"`
			Error   *errorJSON    `json:"error"`
		}{outcomeOf(err), describe(err)})
		return
	}
	fmt.Fprintf(a.err, "%s %s\n", a.red("error:"), onScreen(a.err, lines(err)))
	fmt.Fprintf(a.err, "try: %s\n", onScreen(a.err, advice(err)))
}

// outcomeOf returns store.OutcomeOf(err) for errors of a cluster. All other errors are Failed,
// because nothing was applied.
func outcomeOf(err error) store.Outcome {
	var e *store.Error
	if err != nil && !errors.As(err, &e) {
		return store.Failed
	}
	return store.OutcomeOf(err)
}

func describe(err error) *errorJSON {
	if err == nil {
		return nil
	}
	out := &errorJSON{Code: "Error", Message: sentence(err), Try: advice(err)}
	var e *store.Error
	if errors.As(err, &e) {
		out.Code, out.Retryable, out.MaybeApplied = e.Code, e.Retryable(), e.MaybeApplied()
	}
	return out
}

// sentence returns the text of the error on one line.
func sentence(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// lines returns the text of the error for a terminal. Joined errors stand one below the other.
func lines(err error) string {
	var out []string
	for line := range strings.Lines(err.Error()) {
		if words := strings.Fields(line); len(words) > 0 {
			out = append(out, strings.Join(words, " "))
		}
	}
	return strings.Join(out, "\n  ")
}

// defaultHints holds the hint for each error code, for errors without a hint of their own.
var defaultHints = map[store.Code]string{
	store.NotLeader:          "again in a moment: a leader is being elected",
	store.Unavailable:        "kvctl cluster status; during a partition, --at a node of the majority, or a read at --level eventual",
	store.Unknown:            "a read of the key before you repeat the write",
	store.NotReplicated:      "nothing: the write is stored and will reach the other replicas; --w local does not wait for them",
	store.LevelUnsupported:   "kvctl explain LEVEL",
	store.Unsupported:        "kvctl keyspace show NAME",
	store.SessionUnreachable: "again when the network is healed, another node with --at, or --level eventual",
	store.SessionExpired:     "a read of the key before you repeat the write",
	store.TokenMismatch:      "a new --session file: this one is of another cluster",
	store.WritesLost:         "a new --session file, and a read of the session's keys: writes that it had seen are lost",
	store.TooStale:           "a longer bound, or another node with --at",
	store.Conflict:           "kvctl get, and the command again with the current value or revision",
	store.TooManySiblings:    "kvctl get, then a put with its --context",
	store.NotFound:           "kvctl cluster list, kvctl keyspace list",
	store.NoSuchKeyspace:     "kvctl keyspace list",
	store.AlreadyExists:      "another name",
	store.TooLarge:           "a smaller key or value",
	store.Overloaded:         "again in a moment",
	store.Denied:             "a node that was started with --allow-faults",
	store.Unauthenticated:    "--certs with a directory that kvctl cert client has written for this cluster",
	store.Invalid:            "the same with --help, for the allowed values and examples",
	store.Compacted:          "the same again from the beginning",
	store.QuotaExceeded:      "to revoke leases, or delete keys, that are not needed",
	store.CircuitOpen:        "again in a moment, or another node with --at",
	store.Canceled:           "the same again",
	store.Corrupt:            "kvctl cluster logs NODE",
}

// asFlags replaces options of the Go client in hints with the flags of kvctl.
var asFlags = strings.NewReplacer(
	"client.FromAnywhere", "--from-anywhere", "client.Config.Seeds", "--seeds", "client.Config.Certs", "--certs",
	"told to listen at; its gossip and admin addresses", "told to --listen at; its --gossip and --admin", "told to listen at", "told to --listen at",
	"node with certificates needs", "node with --certs needs", "started with certificates", "started with --certs",
)

func advice(err error) string {
	var own interface{ advice() string }
	if errors.As(err, &own) {
		return hint.ForKvctl(own.advice())
	}
	var e *store.Error
	if errors.As(err, &e) {
		if e.Try != "" {
			return asFlags.Replace(hint.ForKvctl(e.Try))
		}
		if known := defaultHints[e.Code]; known != "" {
			return known
		}
	}
	return "kvctl help"
}

// json prints v on one line.
func (a *app) json(v any) {
	var line strings.Builder
	enc := json.NewEncoder(&line)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	if err == nil {
		_, err = io.WriteString(a.out, jsonOnScreen(a.out, line.String()))
	}
	if err != nil {
		fmt.Fprintf(a.err, "error: %v\n", err)
	}
}

// show prints v with -o json, and otherwise calls table.
func (a *app) show(v any, table func()) error {
	if a.output == "json" {
		a.json(v)
	} else {
		table()
	}
	return nil
}

// finish prints the result of a command that may have failed with err. With -o json it prints v,
// which must describe err. Otherwise it reports err or, if err is nil, calls table. It returns err,
// marked as reported.
func (a *app) finish(v any, err error, table func()) error {
	if err == nil {
		return a.show(v, table)
	}
	_ = a.show(v, func() { a.report(err) })
	return errors.Join(errReported, err)
}

// table prints rows in columns; the first is the header.
func (a *app) table(rows [][]string) { format.Table(a.out, rows) }

// progress prints a message about a running command to stderr.
func (a *app) progress(format string, args ...any) {
	fmt.Fprintf(a.err, format+"\n", args...)
}

func (a *app) red(s string) string    { return a.colour("31", s) }
func (a *app) green(s string) string  { return a.colour("32", s) }
func (a *app) yellow(s string) string { return a.colour("33", s) }

// colour sets the colour of s by an escape sequence. It returns s unchanged if code is empty, if
// NO_COLOR is set, or if stdout or stderr is not a terminal.
func (a *app) colour(code, s string) string {
	if code == "" || a.getenv("NO_COLOR") != "" || !terminal(a.out) || !terminal(a.err) {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// terminal reports whether f is a terminal.
func terminal(f any) bool {
	file, ok := f.(*os.File)
	return ok && isatty.IsTerminal(file.Fd())
}
