package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// access holds how a command on data accesses the cluster: through which node, in which session, and
// with which time-out.
type access struct {
	app *app

	at, session string
	timeout     time.Duration // 0 is no limit
	explain     bool
	echo        *tracing.Echo // the trace of the call; nil without --trace

	file *sessionFile // nil without --session
	live *client.Session
}

// patience is the default --timeout of an operation.
const patience = 2 * time.Second

// flags adds the flags that all commands on data have. timeout and meaning are the default and the
// description of --timeout.
func (d *access) flags(cmd *cobra.Command, timeout time.Duration, meaning string) {
	f := cmd.Flags()
	f.StringVar(&d.at, "at", "", "connect to this node, which forwards requests to others if necessary")
	f.StringVar(&d.session, "session", "", "file that keeps the session between commands")
	f.DurationVar(&d.timeout, "timeout", timeout, meaning)
	d.app.complete(cmd, "at", d.app.nodeNames)
}

// explainFlag adds --explain to a command that gets a single answer, and so a single proof.
func (d *access) explainFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&d.explain, "explain", false, "print which node answered, at which level, and how old the value may be")
}

// printProof explains which replica answered, if --explain was given. JSON output has the proof
// already.
func (d *access) printProof(proof replies.Proof) {
	if d.explain && d.app.output != "json" {
		fmt.Fprintln(d.app.err, explain(proof))
	}
}

// enter opens a client and calls do with the keyspace. do must call settle before it prints an
// answer.
func (d *access) enter(ctx context.Context, keyspace string, do func(*client.Client, *client.Keyspace, []client.Option) error) error {
	return d.app.client(ctx, d.at, func(c *client.Client) error {
		opts, err := d.options(c)
		if err != nil {
			return err
		}
		return do(c, c.Keyspace(keyspace), opts)
	})
}

// options returns the client options for the flags. With --session it opens the session, and
// returns an error if the file cannot be written.
func (d *access) options(c *client.Client) (opts []client.Option, err error) {
	if d.timeout > 0 {
		opts = append(opts, client.WithTimeout(d.timeout))
	}
	if d.session == "" {
		return opts, nil
	}
	if d.file, err = openSession(d.session); err != nil {
		return nil, err
	}
	if err := d.file.writable(); err != nil {
		return nil, err
	}
	if d.live, err = c.ResumeSession(d.file.Token); err != nil {
		return nil, err
	}
	return append(opts, client.In(d.live)), nil
}

// settle saves the session, if there is one. If that fails it only prints a warning, because the
// operation was done. options has checked that the file can be written.
func (d *access) settle() {
	if d.live == nil {
		return
	}
	if err := d.file.save(d.live); err != nil {
		d.app.progress("warning: the session was not saved in %s: %s", d.session, sentence(err))
	}
}

// checkTimeout returns Invalid unless --timeout is above 0. If forever is set, 0 is valid too and
// means no limit.
func (d *access) checkTimeout(forever bool) error {
	if d.timeout > 0 || forever && d.timeout == 0 {
		return nil
	}
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--timeout %v must be above 0", d.timeout), Try: "--timeout 2s"}
}

// split splits KEYSPACE or KEYSPACE/REST at the first slash, and checks the name of the keyspace.
func split(arg string) (keyspace, rest string, err error) {
	keyspace, rest, _ = strings.Cut(arg, "/")
	return keyspace, rest, store.CheckName("keyspace", keyspace)
}

const levelUsage = "strong, quorum, causal, read-your-writes, monotonic, bounded:2s or eventual; without --session each command is a session of its own (default: strong on cp, causal on ap)"

// levelFlag adds --level.
func (a *app) levelFlag(cmd *cobra.Command, level *string) {
	cmd.Flags().StringVar(level, "level", "", levelUsage)
	a.complete(cmd, "level", levelWords)
}

// atLevel returns the option for the value of --level, or none if it is empty.
func atLevel(text string) ([]client.Option, error) {
	level, bound, err := store.ParseLevelBound(text)
	switch {
	case err != nil:
		return nil, err
	case level == store.LevelDefault:
		return nil, nil
	case level == store.Bounded:
		return []client.Option{client.Bounded(bound)}, nil
	}
	return []client.Option{client.At(level)}, nil
}

// levelWords returns the words that a shell offers for --level.
func levelWords(context.Context) []string {
	words := slices.Clone(store.LevelNames)
	words[slices.Index(words, store.Bounded.String())] = "bounded:2s"
	return words
}
