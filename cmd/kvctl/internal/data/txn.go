package data

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/text/textfile"
	"github.com/dialkv/dialkv/store"
)

// maxTxnText is the largest size in bytes of the text of a transaction. The keys and values alone
// may have store.MaxRequest bytes.
const maxTxnText = 2 * store.MaxRequest

// txn holds the arguments and flags of the txn command.
type txn struct {
	access
	file             string
	If, then, orElse []string
	fence            string
}

// txnReply is the output of the txn command with -o json.
type txnReply struct {
	replies.Txn
	Error *cli.ErrorJSON `json:"error,omitempty"`
}

// Txn returns the command kvctl txn.
func (cs *Commands) Txn() *cobra.Command {
	t := &txn{access: cs.access()}
	cmd := &cobra.Command{
		Use: "txn KEYSPACE", Short: "compare keys, then run one of two lists of steps, atomically (cp)", Args: cli.RangeArgs(1, 1),
		Long: `txn runs all then steps if every comparison holds, and otherwise all else steps, atomically and at
one revision. All keys must be in one group. Keys with the same {tag} are.

A transaction is text, one statement a line, from -f FILE, from standard input, or from the
flags --if, --then and --else, which can be repeated:

  # a comment
  if value(a) = "1"          value, version, created, changed or lease
  if version(b) = 0          =  !=  <  >     (every number of an absent key is 0)
  then put a "two words"     put KEY VALUE [lease ID], delete KEY, get KEY, incr KEY DELTA
  then incr d 5 ttl 1m       put and incr take ttl TTL, keep-ttl, or both: then only a new key gets the TTL
  then set-ttl e 30s         set-ttl KEY TTL, remove-ttl KEY
  else get a

Values are compared byte by byte: 10 is less than 9. The other targets are compared as numbers. No
comparison of the value of an absent key holds.

Words with spaces need quotes: 'without escapes', or "with \n escapes". The exit status is 0 whichever
branch ran.`,
		Example: `  kvctl txn orders --if 'version(42) = 0' --then 'put 42 open' --then 'incr count 1' --else 'get 42'
  kvctl txn orders -f move.txt
  echo 'then incr visits 1' | kvctl txn orders -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return t.run(cmd.Context(), args[0]) },
	}
	t.flags(cmd, patience, "how long to try")
	t.explainFlag(cmd)
	f := cmd.Flags()
	f.StringVarP(&t.file, "file", "f", "", "file with the statements, - for standard input")
	f.StringArrayVar(&t.If, "if", nil, "a comparison: 'value(a) = 1'")
	f.StringArrayVar(&t.then, "then", nil, "a step to run if all comparisons hold: 'put a 2'")
	f.StringArrayVar(&t.orElse, "else", nil, "a step to run if a comparison does not hold: 'get a'")
	f.StringVar(&t.fence, "fence", "", "write only while this fencing token of a lock or election is current: KEY:REVISION, as in KV_FENCE")
	return cmd
}

func (t *txn) run(ctx context.Context, keyspace string) error {
	if err := cmp.Or(contract.CheckName("keyspace", keyspace), t.checkTimeout(false)); err != nil {
		return err
	}
	statements, err := t.read(ctx)
	if err != nil {
		return err
	}
	t.noteKeyspaceInKey(keyspace, statements)
	return t.enter(ctx, keyspace, func(_ *client.Client, k *client.Keyspace, opts []client.Option) error {
		opts, err := addFence(opts, t.fence)
		if err != nil {
			return err
		}
		result, err := k.Txn(ctx, statements, opts...)
		err = noNumber(err, keyspace+"/KEY")
		t.settle()
		r := txnReplyOf(statements, result, err)
		return t.print(r, err)
	})
}

// noteKeyspaceInKey prints a note for the first key that begins with the keyspace, as the keys of other commands do.
func (t *txn) noteKeyspaceInKey(keyspace string, statements store.Txn) {
	command := store.Command{Op: store.Transact, Txn: &statements}
	command.Keys(func(key string) bool {
		rest, found := strings.CutPrefix(key, keyspace+"/")
		if found {
			t.ui.Progress("(keys in a transaction have no keyspace, so %s means %s; for %[1]s write %[3]s)",
				shown([]byte(key)), shown([]byte(keyspace+"/"+key)), shown([]byte(rest)))
		}
		return !found
	})
}

// read parses and checks the statements from the flags, the file or standard input.
func (t *txn) read(ctx context.Context) (out store.Txn, err error) {
	if _, err := addFence(nil, t.fence); err != nil {
		return out, err
	}
	flags := len(t.If)+len(t.then)+len(t.orElse) > 0
	switch {
	case flags && t.file != "":
		return out, &store.Error{Code: store.Invalid, Msg: "-f cannot be combined with --if, --then and --else", Try: "one of the two"}
	case flags:
		out, err = t.fromFlags()
	default:
		var text []byte
		if text, err = t.text(ctx); err == nil {
			out, err = parseTxn(string(text))
		}
	}
	if err == nil {
		err = contract.CheckCommand(store.Command{Op: store.Transact, Txn: &out})
	}
	return out, err
}

func (t *txn) fromFlags() (out store.Txn, err error) {
	for _, group := range []struct {
		keyword    string
		statements []string
	}{{"if", t.If}, {"then", t.then}, {"else", t.orElse}} {
		for i, s := range group.statements {
			where := fmt.Sprintf("--%s %d", group.keyword, i+1)
			if err := addStatement(&out, where, group.keyword, s); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

// text returns the content of the file or of standard input.
func (t *txn) text(ctx context.Context) ([]byte, error) {
	var in io.ReadCloser
	switch {
	case t.file != "" && t.file != "-":
		f, err := os.Open(t.file)
		if err != nil {
			return nil, &store.Error{Code: store.Invalid, Msg: "the statements cannot be read", Cause: err, Try: "-f FILE"}
		}
		in = f
	case t.target.Demo != nil:
		return nil, &store.Error{Code: store.Invalid, Msg: "in this shell a transaction has no standard input", Try: "--if, --then and --else, or -f FILE"}
	default:
		if cli.IsTerminal(t.ui.In) {
			t.ui.Progress("one statement a line, then Ctrl-D: if value(a) = 1, then put a 2, else get a")
		}
		in = t.ui.Stdin(ctx)
	}
	defer in.Close()
	text, err := io.ReadAll(io.LimitReader(textfile.NewReader(in), maxTxnText+1))
	if err != nil {
		return nil, cli.OrInterrupted(ctx, &store.Error{Code: store.Invalid, Msg: "the statements cannot be read", Cause: err, Try: "-f FILE"})
	}
	if len(text) > maxTxnText {
		return nil, &store.Error{Code: store.TooLarge, Msg: "the statements have more than " + strconv.Itoa(maxTxnText) + " bytes", Try: "several transactions"}
	}
	return text, nil
}

func txnReplyOf(t store.Txn, result client.TxnResult, err error) *txnReply {
	if err == nil {
		return &txnReply{Txn: replies.TxnOf(t, result)}
	}
	r := &txnReply{Txn: replies.Txn{Outcome: cli.OutcomeOf(err), Proof: replies.ProofOf(result.Proof)}, Error: cli.Describe(err)}
	r.Node = cmp.Or(r.Node, store.AsError(err).Node)
	return r
}

func (t *txn) print(r *txnReply, err error) error {
	err = t.ui.Finish(r, err, func() {
		fmt.Fprintf(t.ui.Out, "%s: %s at revision %d\n", r.Branch, format.Count(len(r.Steps), "step"), *r.Revision)
		var rows [][]string
		for _, s := range r.Steps {
			rows = append(rows, []string{"  " + s.Op, shown([]byte(s.Key)), stepSentence(s)})
		}
		t.ui.Table(rows)
	})
	t.printProof(r.Proof)
	return err
}

// stepSentence describes the result of a step.
func stepSentence(s replies.Step) string {
	value := ""
	switch {
	case s.Value != nil:
		value = "= " + shown([]byte(*s.Value))
	case s.ValueBase64 != nil:
		value = "= " + *s.ValueBase64 + " (base64)"
	}
	onlyTTL := s.Op == store.SetTTL.String() || s.Op == store.RemoveTTL.String()
	switch {
	case (s.Replaced == nil || onlyTTL) && !s.Found:
		return "is absent"
	case len(s.RemainingMS) > 0:
		return fmt.Sprintf("%s, of revision %d, expires in %v", value, s.Revision, expiresIn(s.RemainingMS[0]))
	case s.Replaced == nil:
		return fmt.Sprintf("%s, of revision %d", value, s.Revision)
	case value != "":
		return value
	case s.Op == store.Delete.String() && !s.Found:
		return "was absent"
	case *s.Replaced == 0 && onlyTTL:
		return "had no TTL"
	case *s.Replaced == 0:
		return "created"
	}
	return fmt.Sprintf("replaced %d", *s.Replaced)
}
