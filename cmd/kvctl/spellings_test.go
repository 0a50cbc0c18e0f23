package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// walkAll visits a command and all its subcommands, including the hidden ones.
func walkAll(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, below := range cmd.Commands() {
		walkAll(below, visit)
	}
}

func TestEveryDurationFlagTakesDays(t *testing.T) {
	a, _, _ := quiet(nil)
	flags := 0
	walkAll(a.root(), func(cmd *cobra.Command) {
		if strings.Contains(cmd.LocalFlags().FlagUsages(), "(default 0s)") {
			t.Errorf("the help of %s shows a default of zero", cmd.CommandPath())
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() != "duration" {
				return
			}
			flags++
			err := f.Value.Set("1d12h")
			if got, _ := cmd.Flags().GetDuration(f.Name); err != nil || got != 36*time.Hour {
				t.Errorf("%s --%s 1d12h is %v, %v", cmd.CommandPath(), f.Name, got, err)
			}
		})
	})
	if flags < 40 {
		t.Errorf("only %d flags were found", flags)
	}
}

func TestListIsLsAndDeleteIsRmInEveryGroup(t *testing.T) {
	a, _, _ := quiet(nil)
	root := a.root()
	walkAll(root, func(cmd *cobra.Command) {
		if short := map[string]string{"list": "ls", "delete": "rm", "remove": "rm"}[cmd.Name()]; short != "" {
			words := append(strings.Fields(cmd.Parent().CommandPath())[1:], short)
			if found, _, _ := root.Find(words); found != cmd {
				t.Errorf("%v is not %s", words, cmd.CommandPath())
			}
		}
	})
}

func TestWhatPeopleTypeWorksOrShowsTheSpelling(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	for _, step := range []struct {
		line   string // with _ for a space within a word
		status int
		want   string
	}{
		{"keyspace create carts --mode ap", 0, ``},
		{"keyspace ls", 0, `\norders +cp`},

		{"put orders/eu/1 v --ttl 1d", 0, `expires in 24h0m0s`},
		{"ttl orders/eu/1 --at n1", 0, `^(23h59|24h0m)`},
		{"ttl set orders/eu/1 2d", 0, `expires in 48h0m0s`},
		{"txn orders --then put_eu/2_v_ttl_3d --then get_eu/2", 0, `expires in 7[12]h`},
		{"lease grant orders 1d --key k", 0, ``},
		{"get orders/eu/1 --level bounded:1d", 0, `^v\n`},
		{"net skew n1 0d", 0, `the clock of n1`},
		{"incr orders/n --ttl 60", 2, `--ttl takes a time such as`},
		{"ttl orders/eu/1 1h", 2, `try: kvctl ttl set orders/eu/1 TTL`},
		{"ttl orders/eu/1 --nonsense", 2, `unknown flag`},
		{"ttl st orders/eu/1 1h", 2, `try: kvctl ttl get, set, remove`},
		{"ttl orders/absent", 3, `is absent`},
		{"ttl", 0, `Usage:`},

		{"get --prefix orders/eu/ --keys-only", 0, `^eu/1\neu/2\n\(2 keys`},
		{"get orders --prefix eu/ --keys-only", 0, `^eu/1\neu/2\n\(2 keys`},
		{"get orders/eu/ --keys-only", 2, `try: kvctl get orders/eu/ --prefix --keys-only\n`},
		{"scan orders/eu/", 0, `^eu/1\tv\neu/2\tv\n\(2 keys[^\n]*\n$`}, // no hint without a terminal

		{"get k", 2, `try: carts/k or orders/k\n`},
		{"put /eu/1 v", 2, `try: carts/eu/1 or orders/eu/1\n`},
		{"get /orders/eu/1", 2, `try: orders/eu/1\n`},
		{"ttl k -o json", 2, `"try":"carts/k or orders/k"`},
		{"get orders", 2, `try: orders/KEY; kvctl ls orders`},
		{"get eu/1", 3, `or try: carts/KEY or orders/KEY; a key begins`},

		{"del orders/eu/1 eu", 2, `try: carts/eu or orders/eu\n`},
		{"del orders/eu/1 carts/u", 2, `two keyspaces`},
		{"del orders/eu/1 orders/eu/2 --if-revision 1", 2, `for a delete of one key`},
		{"del orders/eu/1 orders/eu/2 --prefix e --yes", 2, `wrong number`},
		{"del orders/eu/1 orders/eu/2 --w all", 2, `stopped at orders/eu/1, after 0 of 2 keys`},
		{"del orders/eu/1 orders/absent orders/eu/2", 0, `^ok, 2 keys deleted\n\(orders/absent was absent\)\n$`},
		{"scan orders --count", 0, `^0\n`},
		{"put carts/u v", 0, ``},
		{"rm carts/u carts/absent -o json", 0, `^{"key":"u",.*"found":true.*\n{"key":"absent",.*"found":false.*\n{"outcome":"ok","count":1}\n$`},
		{"keyspace rm carts --yes", 0, ``},
	} {
		words := strings.Fields(step.line)
		for i, word := range words {
			words[i] = strings.ReplaceAll(word, "_", " ")
		}
		if got := kvctl(t, c, step.status, words...); !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("kvctl %s: %q does not match %s", step.line, got, step.want)
		}
	}
	for i := range 6 {
		kvctl(t, c, 0, "keyspace", "create", fmt.Sprint("a", i), "--mode", "ap")
	}
	if got := kvctl(t, c, 2, "get", "k"); !strings.HasSuffix(got, "a3/k or a4/k; kvctl keyspace list shows all 7\n") {
		t.Errorf("with many keyspaces: %s", got)
	}
}
