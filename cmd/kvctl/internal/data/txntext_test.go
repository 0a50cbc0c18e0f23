package data

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
	"github.com/dialkv/dialkv/store"
)

func TestParseTxn(t *testing.T) {
	text := `
# a comment, and an empty line

if value(a) = "1"
if version(b)=0
	if changed( 'c)d' ) > 17
if value("e\n") != 'say "hi"'
if lease(f) < 18446744073709551615
if created(g) = 1
then put a "two words" lease 5
then delete b
then get 'c d'
then incr d -5
then put lease ""
else get a
else incr n 1 ttl 1m keep-ttl
else set-ttl a 2s
else remove-ttl b
`
	want := store.Txn{
		If: []store.Compare{
			{Key: "a", Target: store.TargetValue, Relation: store.Equal, Value: []byte("1")},
			{Key: "b", Target: store.TargetVersion, Relation: store.Equal},
			{Key: "c)d", Target: store.TargetChanged, Relation: store.Greater, Number: 17},
			{Key: "e\n", Target: store.TargetValue, Relation: store.NotEqual, Value: []byte(`say "hi"`)},
			{Key: "f", Target: store.TargetLease, Relation: store.Less, Number: 1<<64 - 1},
			{Key: "g", Target: store.TargetCreated, Relation: store.Equal, Number: 1},
		},
		Then: []store.Step{
			{Op: store.Put, Key: "a", Value: []byte("two words"), Lease: 5}, client.DeleteStep("b"), client.GetStep("c d"),
			client.IncrementStep("d", -5), client.PutStep("lease", []byte{}),
		},
		Else: []store.Step{
			client.GetStep("a"), {Op: store.Increment, Key: "n", Delta: 1, TTL: time.Minute, KeepTTL: true},
			client.SetTTLStep("a", 2*time.Second), client.RemoveTTLStep("b"),
		},
	}
	got, err := parseTxn(text)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
}

func TestTxnErrorsNameTheLine(t *testing.T) {
	for statement, want := range map[string]string{
		"when value(a) = 1":               `begins with if, then or else, and not with "when"`,
		"if":                              "does not begin with a target",
		"if a = 1":                        "does not begin with a target",
		"if size(a) = 1":                  "does not begin with a target",
		"if value a = 1":                  "does not begin with a target",
		"if value(a = 1":                  "no closing parenthesis",
		"if value(a b) = 1":               "no closing parenthesis",
		"if value() = 1":                  "the key is empty",
		"if value(a)":                     "is not a relation",
		"if value(a) ~ 1":                 `"~ 1" is not a relation`,
		"if value(a) =":                   "a word is missing",
		"if value(a) = 1 2":               `unexpected "2" at the end`,
		"if version(a) = abc":             `version(a) is a number, but "abc" is not`,
		"if changed(a) > -1":              "is a number",
		`if value(a) = "open`:             `a quote " is not closed`,
		"if value('a) = 1":                "a quote ' is not closed",
		`if value(a) = "a"b`:              "no space between a closing quote and",
		"then":                            "the step is missing",
		"then drop a":                     `no step "drop"`,
		"then put":                        "a word is missing",
		"if value(a) = “yes”":             "“ is a typographic quote",
		"if value(‘a’) = 1":               "‘ is a typographic quote",
		"then put a „two words“":          "„ is a typographic quote",
		`then put a "yes”`:                "” is a typographic quote",
		"then “get a”":                    "“ is a typographic quote",
		"then put a":                      "a word is missing",
		"then put a 1 2":                  `unexpected "2" after the value`,
		"then put a 1 lease":              "a word is missing",
		"then put a 1 lease x":            `the lease is "x"`,
		"then put a 1 ttl 0s":             "the TTL is 0s",
		"then put a 1 ttl 1s ttl 2s":      `unexpected "ttl"`,
		"then set-ttl a soon":             "is not a duration",
		"then put '' 1":                   "the key is empty",
		"then delete a b":                 `unexpected "b" at the end`,
		"then incr a":                     "a word is missing",
		"else incr a 1.5":                 `the increment is "1.5"`,
		"then incr a 9999999999999999999": "not a whole number",
		"else get " + strings.Repeat("k", store.MaxKey+1): "the limit is 4096",
	} {
		_, err := parseTxn("if value(a) = 1\n\n" + statement + "\nthen get a\n")
		var e *store.Error
		if !errors.As(err, &e) || e.Code != store.Invalid && e.Code != store.TooLarge || !strings.Contains(err.Error(), want) || !strings.HasPrefix(e.Msg, "line 3: ") {
			t.Errorf("%.60s: %v, want %q", statement, err, want)
		}
	}
}

func FuzzParseTxn(f *testing.F) {
	f.Add("if value(a) = \"1\"\nthen put a 'x y' lease 5\nelse incr b -1")
	f.Fuzz(func(t *testing.T, text string) {
		out, err := parseTxn(text)
		if err != nil && !errors.Is(err, store.Invalid) && !errors.Is(err, store.TooLarge) {
			t.Errorf("%v", err)
		}
		for _, s := range out.Then {
			if err := contract.CheckKey(s.Key); err != nil {
				t.Errorf("a step's key is let through: %v", err)
			}
		}
	})
}

func TestTypographicQuotesWithinWordsAreKept(t *testing.T) {
	txn, err := parseTxn("then put Bob’s '“yes”'")
	if err != nil || txn.Then[0].Key != "Bob’s" || string(txn.Then[0].Value) != "“yes”" {
		t.Errorf("%+v, %v", txn, err)
	}
}

func TestStandardInputMayHaveAnyEncoding(t *testing.T) {
	for variant, file := range textfiletest.Variants("# a comment\nthen put zoë 1\n") {
		command := txn{access: access{ui: &cli.Console{In: strings.NewReader(file)}, target: new(target.Selector)}}
		if got, err := command.read(t.Context()); err != nil || len(got.Then) != 1 || got.Then[0].Key != "zoë" {
			t.Errorf("%s: %+v, %v", variant, got, err)
		}
	}
}
