package data

import (
	"cmp"
	"strconv"
	"strings"
	"unicode"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// The text form of a transaction has one statement a line:
//
//	if TARGET(KEY) RELATION OPERAND
//	then STEP
//	else STEP
//
// A key, a value or an operand is a bare word, 'text without escapes', or "text with the escapes of
// Go".

// parseTxn parses the text form of a transaction. Its errors name the line.
func parseTxn(text string) (out store.Txn, err error) {
	n := 0
	for line := range strings.Lines(text) {
		n++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		keyword, rest := line, ""
		if i := strings.IndexFunc(line, unicode.IsSpace); i >= 0 {
			keyword, rest = line[:i], line[i:]
		}
		if err := addStatement(&out, "line "+strconv.Itoa(n), keyword, rest); err != nil {
			return out, err
		}
	}
	return out, nil
}

// addStatement parses a statement and adds it to out. keyword is its first word, and text the rest.
// Each statement is also checked alone, so that an error names its place.
func addStatement(out *store.Txn, where, keyword, text string) (err error) {
	var alone store.Txn
	s := &statement{rest: text}
	switch keyword {
	case "if":
		x, err := s.comparison()
		if err != nil {
			return within(where, cli.NoteQuotes(text, err))
		}
		alone.If, out.If = []store.Compare{x}, append(out.If, x)
	case "then", "else":
		x, err := s.step()
		if err != nil {
			return within(where, cli.NoteQuotes(text, err))
		}
		alone.Then = []store.Step{x}
		if keyword == "then" {
			out.Then = append(out.Then, x)
		} else {
			out.Else = append(out.Else, x)
		}
	default:
		return within(where, cli.NoteQuotes(keyword, cli.Invalid("a statement begins with if, then or else, and not with %.40q", "if value(a) = 1, then put a 2, else get a", keyword)))
	}
	return within(where, contract.CheckCommand(store.Command{Op: store.Transact, Txn: &alone}))
}

// within adds the place of the statement to an error.
func within(where string, err error) error {
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	e.Msg = where + ": " + strings.TrimPrefix(strings.TrimPrefix(e.Msg, "comparison 1: "), "step 1: ")
	return e
}

// statement is a statement during parsing. rest is the text that is not parsed yet.
type statement struct{ rest string }

var (
	compareTargets = map[string]store.Target{
		"value": store.TargetValue, "version": store.TargetVersion, "created": store.TargetCreated,
		"changed": store.TargetChanged, "lease": store.TargetLease,
	}
	// compareRelations are tried in this order.
	compareRelations = []struct {
		sign string
		is   store.Relation
	}{{"!=", store.NotEqual}, {"=", store.Equal}, {"<", store.Less}, {">", store.Greater}}
)

const comparisonForm = "value(KEY) = VALUE, or version, created, changed or lease, and =, !=, < or >"

// comparison parses TARGET(KEY) RELATION OPERAND.
func (s *statement) comparison() (x store.Compare, err error) {
	s.space()
	name, rest, open := strings.Cut(s.rest, "(")
	target, known := compareTargets[strings.TrimSpace(name)]
	if !open || !known {
		return x, cli.Invalid("%.60q does not begin with a target and a key in parentheses", comparisonForm, s.rest)
	}
	s.rest = rest
	if x.Key, err = s.word(")"); err != nil {
		return x, err
	}
	s.space()
	if !s.eat(")") {
		return x, cli.Invalid("the key %.60q has no closing parenthesis after it", "quotes around a key that has spaces or parentheses", x.Key)
	}
	x.Target = target
	s.space()
	for _, r := range compareRelations {
		if x.Relation == 0 && s.eat(r.sign) {
			x.Relation = r.is
		}
	}
	if x.Relation == 0 {
		return x, cli.Invalid("%.20q is not a relation", "=, !=, < or >", s.rest)
	}
	operand, err := s.word("")
	if err = cmp.Or(err, s.end()); err != nil {
		return x, err
	}
	if target == store.TargetValue {
		x.Value = []byte(operand)
		return x, nil
	}
	if x.Number, err = strconv.ParseUint(operand, 10, 64); err != nil {
		return x, cli.Invalid("%s(%.40s) is a number, but %.40q is not", "a number, or value(KEY)", target, x.Key, operand)
	}
	return x, nil
}

const stepForm = "put KEY VALUE [lease ID] [ttl TTL] [keep-ttl], incr KEY DELTA [ttl TTL] [keep-ttl], delete KEY, get KEY, set-ttl KEY TTL, or remove-ttl KEY"

// step parses an operation, its key and its operands.
func (s *statement) step() (x store.Step, err error) {
	name, err := s.word("")
	if err != nil {
		return x, cli.Invalid("the step is missing", stepForm)
	}
	for _, op := range []store.Op{store.Put, store.Delete, store.Get, store.Increment, store.SetTTL, store.RemoveTTL} {
		if op.String() == name {
			x.Op = op
		}
	}
	if x.Op == 0 {
		return x, cli.Invalid("a transaction has no step %.40q", stepForm, name)
	}
	if x.Key, err = s.word(""); err != nil {
		return x, err
	}
	switch x.Op {
	case store.Put:
		var value string
		value, err = s.word("")
		x.Value = []byte(value)
	case store.Increment:
		err = s.number("the increment", func(word string) (err error) {
			x.Delta, err = strconv.ParseInt(word, 10, 64)
			return err
		})
	case store.SetTTL:
		err = s.ttl(&x)
	}
	for s.space(); err == nil && s.rest != "" && (x.Op == store.Put || x.Op == store.Increment); s.space() {
		err = s.option(&x)
	}
	return x, cmp.Or(err, s.end())
}

// option parses one of the words that may follow the value of a put or an increment, each at most once.
func (s *statement) option(x *store.Step) error {
	switch word, _ := s.word(""); {
	case word == "ttl" && x.TTL == 0:
		return s.ttl(x)
	case word == "keep-ttl" && !x.KeepTTL:
		x.KeepTTL = true
		return nil
	case word == "lease" && x.Lease == 0:
		return s.number("the lease", func(word string) (err error) {
			x.Lease, err = strconv.ParseUint(word, 10, 64)
			return err
		})
	default:
		return cli.Invalid("unexpected %.40q after the value", `then put KEY "two words", then put KEY VALUE lease 17, then incr KEY 1 ttl 30s keep-ttl`, word)
	}
}

func (s *statement) ttl(x *store.Step) error {
	word, err := s.word("")
	if err == nil {
		x.TTL, err = parseTTL(word, contract.CheckKeyTTL)
	}
	return err
}

func (s *statement) number(what string, parse func(string) error) error {
	word, err := s.word("")
	if err != nil {
		return err
	}
	if parse(word) != nil {
		return cli.Invalid("%s is %.40q, which is not a whole number", "a number of at most 64 bits", what, word)
	}
	return nil
}

func (s *statement) space() { s.rest = strings.TrimLeftFunc(s.rest, unicode.IsSpace) }

func (s *statement) eat(sign string) bool {
	rest, ok := strings.CutPrefix(s.rest, sign)
	s.rest = rest
	return ok
}

// word parses a quoted word, or a bare word that ends before a space or a character of until.
func (s *statement) word(until string) (string, error) {
	s.space()
	switch {
	case s.rest == "":
		return "", cli.Invalid("a word is missing at the end", stepForm+"; "+comparisonForm)
	case strings.IndexAny(s.rest, cli.TypographicQuotes) == 0:
		return "", cli.Invalid("%.40q is not a word", "", s.rest)
	case s.rest[0] == '\'':
		word, rest, closed := strings.Cut(s.rest[1:], "'")
		if !closed {
			return "", cli.Invalid("a quote ' is not closed", "a closing quote")
		}
		s.rest = rest
		return word, s.checkGap(until)
	case s.rest[0] == '"':
		quoted, err := strconv.QuotedPrefix(s.rest)
		if err != nil {
			return "", cli.Invalid(`a quote " is not closed, or has an escape that Go does not have`, `a closing quote; \" for a quote within`)
		}
		s.rest = s.rest[len(quoted):]
		word, err := strconv.Unquote(quoted)
		if err != nil {
			return "", cli.Invalid("%.40s is not a valid string of Go", "'single quotes', which have no escapes", quoted)
		}
		return word, s.checkGap(until)
	}
	n := strings.IndexFunc(s.rest, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(until, r) })
	if n < 0 {
		n = len(s.rest)
	}
	word := s.rest[:n]
	s.rest = s.rest[n:]
	return word, nil
}

// checkGap returns an error if a quoted word is not followed by a space, a character of until, or
// the end.
func (s *statement) checkGap(until string) error {
	if s.rest == "" || strings.ContainsAny(s.rest[:1], " \t"+until) {
		return nil
	}
	return cli.Invalid("there is no space between a closing quote and %.20q", "a space, or one pair of quotes around all of it", s.rest)
}

func (s *statement) end() error {
	if s.space(); s.rest != "" {
		return cli.Invalid("unexpected %.40q at the end", "quotes around a word that has spaces", s.rest)
	}
	return nil
}
