package data

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// errAbsent is returned by a get of an absent key.
const errAbsent = cli.ExitStatus(3)

// operation is a read or a write of a key, as the command line describes it.
type operation struct {
	access
	keyspace, key string
	policy        store.Policy // of the keyspace; set by a read
	writing
}

// writing has the flags that only writes have.
type writing struct {
	context, w    string // ap
	blind, create bool
	ifRevision    uint64
	conditional   bool // --if-revision was given
	ttl           time.Duration
	expires       bool // --ttl was given
	keepTTL       bool
	reportsFound  bool   // the reply says whether the key was there
	valueFile     string // of a put
	lease         uint64
	fence         string
}

// command adds what all commands on a single key have in common: flags and completion.
func (o *operation) command(cmd *cobra.Command) *cobra.Command {
	o.flags(cmd, patience, "how long to try")
	o.explainFlag(cmd)
	o.traceFlag(cmd)
	return cmd
}

// writeFlags adds the flags for the conditions of a write to a cp keyspace.
func (o *operation) writeFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.fence, "fence", "", "cp: write only while this fencing token of a lock or election is current: KEY:REVISION, as in KV_FENCE")
	f.Uint64Var(&o.ifRevision, "if-revision", 0, "cp: only if the key was last written at this revision")
}

// apFlags adds the flags for a write to an ap keyspace.
func (o *operation) apFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.context, "context", "", "ap: context of the read whose values this write replaces")
	o.wFlag(cmd)
}

func (o *operation) wFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.w, "w", "", "ap: replicas that must have the write before it is acknowledged: local, majority, all (default: the keyspace's)")
	cli.Complete(cmd, "w", "local", "majority", "all")
}

// place parses KEYSPACE/KEY, which it splits at the first slash.
func (o *operation) place(arg string) error {
	keyspace, key, ok := strings.Cut(arg, "/")
	if !ok || keyspace == "" || key == "" {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%.60q is not KEYSPACE/KEY", arg), Try: o.withKeyspace(arg)}
	}
	o.keyspace, o.key = keyspace, key
	return cmp.Or(contract.CheckName("keyspace", keyspace), contract.CheckKey(key))
}

// withKeyspace returns the hint for an argument that lacks the keyspace or the key. It asks the cluster for its
// keyspaces.
func (o *operation) withKeyspace(arg string) string {
	switch arg {
	case "keyspaces": // as in kubectl get pods
		return "kvctl keyspace list"
	case "nodes":
		return "kvctl node list"
	}
	names, name := o.target.Keyspaces(), strings.TrimSuffix(arg, "/")
	key := strings.TrimPrefix(arg, "/")
	keyspace, rest, _ := strings.Cut(key, "/")
	switch {
	case len(names) == 0:
		return "orders/k1: a keyspace, a slash, a key"
	case slices.Contains(names, name):
		return fmt.Sprintf("%s/KEY; kvctl ls %[1]s lists its keys", name)
	case slices.Contains(names, keyspace) && rest != "":
		return shown([]byte(key))
	case key == "" || len(key) > 60:
		key = "KEY"
	}
	return inKeyspaces(names, shown([]byte(key)))
}

// places parses keys of one keyspace, and returns them without it. command is for the hint.
func (o *operation) places(command string, args []string) (keys []string, err error) {
	for _, arg := range args {
		before := o.keyspace
		if err := o.place(arg); err != nil {
			return nil, err
		}
		if before != "" && before != o.keyspace {
			return nil, cli.Invalid("the keys are in two keyspaces, %s and %s", "a "+command+" for each keyspace", before, o.keyspace)
		}
		keys = append(keys, o.key)
	}
	return keys, nil
}

func (o *operation) name() string { return o.keyspace + "/" + o.key }

func (o *operation) writeOptions(ctx context.Context, k *client.Keyspace) ([]client.Option, error) {
	opts, err := o.apOptions(ctx, k)
	if err != nil {
		return nil, err
	}
	if o.create && o.conditional {
		return nil, &store.Error{Code: store.Invalid, Msg: "--create and --if-revision exclude each other", Try: "only one of them"}
	}
	if o.create {
		opts = append(opts, client.Create())
	}
	if o.conditional {
		opts = append(opts, client.IfRevision(o.ifRevision))
	}
	if o.expires {
		opts = append(opts, client.WithTTL(o.ttl))
	}
	if o.keepTTL {
		opts = append(opts, client.KeepTTL())
	}
	if o.lease != 0 {
		opts = append(opts, client.WithLease(k.Lease(o.key, o.lease)))
	}
	return addFence(opts, o.fence)
}

func (o *operation) apOptions(ctx context.Context, k *client.Keyspace) (opts []client.Option, err error) {
	w, err := store.ParseW(o.w)
	if err != nil {
		return nil, err
	}
	if w != store.WDefault {
		opts = append(opts, client.WithW(w))
	}
	context, err := o.readContext(ctx, k)
	switch {
	case err != nil:
		return nil, err
	case o.blind && o.context != "":
		return nil, &store.Error{Code: store.Invalid, Msg: "--context and --blind exclude each other", Try: "only one of them"}
	case o.blind:
		opts = append(opts, client.Blind())
	case len(context) > 0:
		opts = append(opts, client.WithContext(context))
	}
	return opts, nil
}

// readContext returns the context given with --context or, if there is none, the one that the
// session has saved for the key. The demo's shell uses saved contexts only where a write needs one.
func (o *operation) readContext(ctx context.Context, k *client.Keyspace) ([]byte, error) {
	text := o.context
	if text == "" && o.file != nil {
		if policy, _ := k.Policy(ctx); o.session != "" || policy == store.Siblings { // the write reports an error
			text = o.file.Context(o.name())
		}
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--context %.40q is not a valid context", text), Cause: err, Try: "the context that kvctl get -o json printed"}
	}
	return b, nil
}

// call opens a client, calls do, saves the session, and prints the reply. If do returns no reply,
// call returns its error.
func (o *operation) call(ctx context.Context, do func(*client.Keyspace, []client.Option) (*reply, []byte, error), table func(*reply)) error {
	if err := o.checkTimeout(false); err != nil {
		return err
	}
	return o.enter(ctx, o.keyspace, func(c *client.Client, k *client.Keyspace, opts []client.Option) error {
		r, context, err := do(k, opts)
		if r == nil {
			return err
		}
		if err == nil {
			o.warnOfShortLeaseID(ctx, c, k)
		}
		if o.file != nil {
			o.file.Keep(o.name(), context)
		}
		o.settle()
		r.Trace = traceOf(o.echo)
		err = o.ui.Finish(r, err, func() { table(r) })
		o.printProof(r.Proof)
		if r.Trace != nil && !o.ui.WantsJSON() {
			r.Trace.print(o.ui.Err)
		}
		return err
	})
}

// reply is the output of an operation with -o json.
type reply struct {
	Key string `json:"key,omitempty"` // of a read, and in a delete of several keys
	replies.Reply
	Error *cli.ErrorJSON `json:"error,omitempty"`
	Trace *traceJSON     `json:"trace,omitempty"`
}

// fail sets the outcome and the error, and returns r.
func (r *reply) fail(err error) *reply {
	r.Outcome, r.Error = cli.OutcomeOf(err), cli.Describe(err)
	if e, ok := errors.AsType[*store.Error](err); ok && r.Node == "" {
		r.Node = e.Node
	}
	return r
}

func readReply(item client.Item, err error) *reply {
	if err != nil {
		r := &reply{Key: item.Key}
		r.Proof = replies.ProofOf(item.Proof)
		return r.fail(err)
	}
	return &reply{Key: item.Key, Reply: replies.Read(item)}
}

func writeReply(result client.Result, err error) *reply {
	r := &reply{Reply: replies.Write(result, err)}
	if err != nil {
		return r.fail(err)
	}
	return r
}

// explain describes in words which replica responded, at which level, and how stale its data may be.
func explain(r replies.Proof) string {
	s := fmt.Sprintf("served by %s, %s of group %s", r.Node, r.Role, r.Group)
	if r.Term > 0 {
		s += fmt.Sprintf(" in term %d", r.Term)
	}
	if r.Vector != "" {
		s += ", at version " + r.Vector
	}
	if r.LevelServed != "" {
		s += "\nconsistency level: " + r.LevelServed
		if r.LevelServed != r.LevelAsked {
			s += ", in place of " + r.LevelAsked
		}
	}
	if r.WaitedMS != nil && *r.WaitedMS > 0 {
		s += fmt.Sprintf("\nwaited %.3f ms", *r.WaitedMS)
		if r.WaitedFor != "" {
			s += " for " + r.WaitedFor
		}
	}
	if r.StalenessMS != nil && *r.StalenessMS == 0 {
		s += "\nup to date"
	} else if r.StalenessMS != nil {
		s += fmt.Sprintf("\nmay lack the writes of the last %.3f ms", *r.StalenessMS)
	} else if r.LevelServed != "" {
		s += "\nmay be stale: the replica does not know how far behind it is"
	}
	return s
}
