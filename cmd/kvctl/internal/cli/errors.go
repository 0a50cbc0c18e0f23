package cli

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// ErrReported marks an error that was already printed.
var ErrReported = errors.New("reported")

// ExitStatus is an error that only sets the exit status of kvctl. The details were printed before,
// so it matches ErrReported.
type ExitStatus int

func (s ExitStatus) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

func (ExitStatus) Is(err error) bool { return err == ErrReported }

// ErrFailed is returned for a verdict other than pass, a hypothesis that did not hold, and an
// unhealthy cluster.
const ErrFailed = ExitStatus(7)

// Invalid returns an error with the code Invalid, the message of format and args, and the hint try.
func Invalid(format, try string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: try}
}

// TypographicQuotes are the characters that word processors and chat programs put in place of ' and ".
const TypographicQuotes = "“”„‟‘’‚‛«»"

// NoteQuotes adds to an error that the text has a typographic quote, if it does.
func NoteQuotes(text string, err error) error {
	i := strings.IndexAny(text, TypographicQuotes)
	if i < 0 {
		return err
	}
	quote, _ := utf8.DecodeRuneInString(text[i:])
	e := storeerr.Copy(err)
	e.Msg += fmt.Sprintf("; %c is a typographic quote, which does not quote", quote)
	e.Try = strings.TrimSuffix(`straight quotes, ' or ", in its place or around the word that has it; `+hint.Word(e, hint.Kvctl), "; ")
	return e
}

// ErrorJSON is an error in -o json.
type ErrorJSON struct {
	Code         store.Code `json:"code"`
	Message      string     `json:"message"`
	Retryable    bool       `json:"retryable"`
	MaybeApplied bool       `json:"maybe_applied"`
	Try          string     `json:"try"`
}

// Report prints the error that ended a command, and a hint.
func (ui *Console) Report(err error) {
	if errors.Is(err, errOutputLost) {
		return // CheckingOutput reports it
	}
	if ui.Diagnose != nil {
		err = ui.Diagnose(err)
	}
	if ui.WantsJSON() {
		ui.PrintJSON(struct {
			Outcome store.Outcome `json:"outcome"`
			Error   *ErrorJSON    `json:"error"`
		}{OutcomeOf(err), Describe(err)})
		return
	}
	fmt.Fprintf(ui.Err, "%s %s\n", ui.Red("error:"), EscapeFor(ui.Err, lines(err)))
	fmt.Fprintf(ui.Err, "try: %s\n", EscapeFor(ui.Err, ui.Selection.hint(Describe(err))))
	if e, ok := errors.AsType[*store.Error](err); ok && ui.Explain {
		fmt.Fprintf(ui.Err, "detail: %s\n", EscapeFor(ui.Err, e.Detail()))
	}
}

// OutcomeOf returns store.OutcomeOf(err) for errors of a cluster. All other errors are Failed,
// because nothing was applied.
func OutcomeOf(err error) store.Outcome {
	if _, ok := errors.AsType[*store.Error](err); err != nil && !ok {
		return store.Failed
	}
	return store.OutcomeOf(err)
}

// Describe returns the JSON form of an error, or nil if err is nil.
func Describe(err error) *ErrorJSON {
	if err == nil {
		return nil
	}
	out := &ErrorJSON{Code: "Error", Message: OneLine(err), Try: Advice(err)}
	if e, ok := errors.AsType[*store.Error](err); ok {
		out.Code, out.Retryable, out.MaybeApplied = e.Code, e.Retryable(), e.MaybeApplied()
	}
	return out
}

// OneLine returns the text of the error on one line.
func OneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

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

// defaultHints holds the hint for the codes of errors without a hint of their own.
var defaultHints = map[store.Code]string{
	store.NotLeader:          "again in a moment: a leader is being elected",
	store.Unavailable:        "again with a longer --timeout; kvctl cluster status shows which nodes respond",
	store.Unknown:            "a read of the key; if it shows the old value, the write may still be applied later",
	store.NotReplicated:      "nothing: the write is stored and will reach the other replicas; --w local does not wait for them",
	store.LevelUnsupported:   "kvctl explain LEVEL",
	store.Unsupported:        "kvctl keyspace show NAME",
	store.SessionUnreachable: "again when the network is healed, another node with --at, or --level eventual",
	store.SessionExpired:     "a read of the key before you repeat the write",
	store.TokenMismatch:      "a new --session file: this one belongs to another cluster",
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
	store.Invalid:            "the same with --help, for the allowed values and examples",
	store.Compacted:          "the same again from the beginning",
	store.QuotaExceeded:      "revoke leases or delete keys that are not needed",
	store.CircuitOpen:        "again in a moment, or another node with --at",
	store.Canceled:           "the same again",
	store.Corrupt:            "kvctl cluster logs NODE",
}

// Advice returns what a user can try after an error. An error with a method Advice supplies the text.
func Advice(err error) string {
	var own interface{ Advice() string }
	if errors.As(err, &own) {
		return own.Advice()
	}
	if e, ok := errors.AsType[*store.Error](err); ok {
		if e.Try != "" {
			return hint.Word(e, hint.Kvctl)
		}
		if e.Code == store.Unknown && (e.Keyspace == "" || e.Keyspace == contract.CatalogName) {
			return "kvctl cluster status, and a check whether the change was made before you repeat it"
		}
		if known := defaultHints[e.Code]; known != "" {
			return known
		}
	}
	return "kvctl help"
}
