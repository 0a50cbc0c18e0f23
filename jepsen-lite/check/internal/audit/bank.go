package audit

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// A bank is a set of accounts: the keys of a keyspace that are equal up to their last slash. The
// value of an account is its balance, a decimal integer. A space and a text that makes the value
// unique may follow. All transactions are transfers, so every view of all accounts has the same
// total.
type bankState struct {
	accounts map[string]bool
	views    []bankView
}

type bankView struct {
	op    *history.Op
	total int64
}

// HasBanks reports whether transactions of the history write to accounts.
func HasBanks(r *record.Record) bool { return len(findBanks(r)) > 0 }

func bankOf(keyspace, key string) record.Ref {
	return record.Ref{Keyspace: keyspace, Key: key[:strings.LastIndexByte(key, '/')+1]}
}

func balance(value string) (int64, bool) {
	number, _, _ := strings.Cut(value, " ")
	n, err := strconv.ParseInt(number, 10, 64)
	return n, err == nil
}

// findBanks returns the banks of the history: all accounts that transactions write to.
func findBanks(r *record.Record) map[record.Ref]*bankState {
	banks := map[record.Ref]*bankState{}
	for _, op := range r.Ops {
		if op.Kind != history.Txn || op.Failed() {
			continue
		}
		for _, s := range slices.Concat(op.Then, op.Else) {
			if _, ok := balance(s.Value); s.Kind != history.Put || !ok || !strings.Contains(s.Key, "/") {
				continue
			}
			b := bankOf(op.Keyspace, s.Key)
			if banks[b] == nil {
				banks[b] = &bankState{accounts: map[string]bool{}}
			}
			banks[b].accounts[s.Key] = true
		}
	}
	return banks
}

// Bank checks that every view of all accounts of a bank has the same total, and that no account is
// overdrawn.
func Bank(r *record.Record) verdict.Result {
	var c verdict.Compared
	banks := findBanks(r)
	for _, op := range r.Ops {
		for _, seen := range bankViews(op) {
			b := banks[bankOf(op.Keyspace, seen[0].Key)]
			if b == nil {
				continue
			}
			if v := b.checkView(op, seen, &c); v != nil {
				return v.Result("views").With(c)
			}
			r.CountInFault(&c, op.Begin)
		}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "views", Sentence: "every read of a bank's accounts had the same total, and no account was overdrawn"}
}

// bankViews returns the accounts that an operation read in one view, grouped by bank. The operation
// is a scan or a transaction that only reads.
func bankViews(op *history.Op) [][]history.Item {
	var items []history.Item
	if op.Kind == history.Scan && op.OK() {
		items = op.Items
	}
	branch, seen, ok := op.Branch()
	for i, s := range branch {
		if !ok || s.Kind != history.Get {
			return nil
		}
		if seen[i].Found {
			items = append(items, history.Item{Key: s.Key, Value: seen[i].Value})
		}
	}
	banks := map[string][]history.Item{}
	for _, item := range items {
		b := bankOf("", item.Key).Key
		banks[b] = append(banks[b], item)
	}
	var out [][]history.Item
	for _, b := range slices.Sorted(maps.Keys(banks)) {
		out = append(out, banks[b])
	}
	return out
}

// checkView checks one view of a bank. It compares the total only if the view has all accounts,
// which a transaction with fewer gets or a scan with a limit may not have.
func (b *bankState) checkView(op *history.Op, seen []history.Item, c *verdict.Compared) *verdict.Violation {
	sheet := bankView{op: op}
	for _, item := range seen {
		n, ok := balance(item.Value)
		switch {
		case !ok:
			return verdict.Violationf([]*history.Op{op}, "%s at %s shows %s for account %s, which is not a balance", op.Kind, show.Time(op.Start), show.Text(item.Value), show.Text(item.Key))
		case n < 0:
			return verdict.Violationf([]*history.Op{op}, "%s at %s shows account %s overdrawn: %d", op.Kind, show.Time(op.Start), show.Text(item.Key), n)
		}
		sheet.total += n
	}
	asked := len(b.accounts)
	if op.Kind == history.Txn {
		asked = len(slices.Concat(op.Then, op.Else))
	}
	if asked < len(b.accounts) || op.Kind == history.Scan && op.Limit > 0 {
		return nil
	}
	c.Ops++
	b.views = append(b.views, sheet)
	if first := b.views[0]; first.total != sheet.total {
		return verdict.Violationf([]*history.Op{first.op, op}, "%s at %s shows a total of %d over %d accounts; at %s the total was %d",
			op.Kind, show.Time(op.Start), sheet.total, len(seen), show.Time(first.op.Start), first.total)
	}
	return nil
}
