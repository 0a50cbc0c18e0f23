package challenge

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/synonym"
	"github.com/dialkv/dialkv/internal/yamlfile"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Limits of a challenge.
const (
	maxFile       = 256 << 10 // bytes; also of a submission
	maxKeys       = 3
	maxClients    = 3
	maxValues     = 20 // of a key
	maxConditions = 5
	maxVariants   = 20
	maxLabel      = 16  // characters of a text in the picture: a value, or the name of a client
	maxText       = 400 // characters of other texts
)

// levels are the levels that a challenge may offer. The result of bounded would depend on the time
// between two actions.
var levels = []string{"eventual", "monotonic", "read-your-writes", "causal", "quorum", "strong"}

// proseFields are the fields that are only shown.
var proseFields = []string{"title", "task", "hint", "solved", "remember", "missing", "values"}

// readText returns the text of a file in UTF-8.
func readText(r io.Reader) ([]byte, error) {
	text, err := history.LimitedText(r, maxFile, &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the file is larger than %d KiB", maxFile>>10)})
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(text)
	if err == nil && len(bytes.TrimSpace(data)) == 0 {
		return nil, invalid("the file is empty")
	}
	return data, err
}

// Parse reads a challenge in YAML. If it is not valid, the error is Invalid and names the file and the
// line of each mistake.
func Parse(file string, r io.Reader) (*Challenge, error) {
	c := new(Challenge)
	v, err := decode(file, r, c)
	if err != nil {
		return nil, err
	}
	v.challenge(c)
	if err := v.err(); err != nil {
		return nil, err
	}
	return c, nil
}

// decode reads YAML into a struct, and returns a validator for its lines. The error is Invalid.
func decode(file string, r io.Reader, into any) (*validator, error) {
	data, err := readText(r)
	if err != nil {
		return nil, invalid("%s: %s", file, message(err))
	}
	doc, err := yamlfile.File{Name: file, Prose: proseFields}.Parse(data)
	if err != nil {
		return nil, err
	}
	if doc.Root == nil {
		return nil, invalid("%s: the file is empty", file)
	}
	decoder := yaml.NewDecoder(bytes.NewReader(doc.Text)) // Node.Decode would accept unknown fields
	decoder.KnownFields(true)
	replaceSynonyms(doc.Root, "")
	if err := cmp.Or(decoder.Decode(into), doc.Root.Decode(into)); err != nil {
		return nil, yamlError(file, err)
	}
	return &validator{file: file, root: doc.Root}, nil
}

// replaceSynonyms gives all levels and verbs their usual names. n is the value of field, or an element of it.
func replaceSynonyms(n *yaml.Node, field string) {
	if level, _ := store.ParseLevel(n.Value); level != store.LevelDefault && (field == "level" || field == "levels") {
		n.Value = level.String()
	} else if field == "do" || field == "allow" {
		n.Value = synonym.Resolve(n.Value, string(Cut))
	}
	for i, inner := range n.Content {
		if n.Kind == yaml.MappingNode {
			field = n.Content[i-i%2].Value
		}
		replaceSynonyms(inner, field)
	}
}

// yamlRewrites replace the names of Go types in the errors of the decoder.
var yamlRewrites = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`field (.*) not found in type .*`), `the field "$1" is not known here`},
	{regexp.MustCompile(`cannot unmarshal .* into \[\].*`), "a list is expected, such as [a, b]"},
	{regexp.MustCompile(`cannot unmarshal .* into (string|challenge.Verb|anomaly.Model|store.Outcome)$`), "a text is expected"},
	{regexp.MustCompile(`cannot unmarshal .* into int$`), "a number is expected"},
	{regexp.MustCompile(`cannot unmarshal .* into time.Duration$`), "a duration with its unit is expected, such as 50ms"},
	{regexp.MustCompile(`cannot unmarshal .* into bool$`), "true or false is expected"},
	{regexp.MustCompile(`cannot unmarshal .* into challenge.*`), "fields are expected, such as {name: value}"},
}

func yamlError(file string, err error) error {
	mistakes := []string{strings.TrimPrefix(err.Error(), "yaml: ")}
	if types, ok := errors.AsType[*yaml.TypeError](err); ok {
		mistakes = types.Errors
	}
	for i, m := range mistakes {
		for _, r := range yamlRewrites {
			m = r.pattern.ReplaceAllString(m, r.with)
		}
		if rest, ok := strings.CutPrefix(m, "line "); ok {
			mistakes[i] = file + ":" + rest
		} else {
			mistakes[i] = file + ": " + m
		}
	}
	return invalid("%s", strings.Join(mistakes, "\n"))
}

// validator collects the mistakes of a file, with their lines.
type validator struct {
	file     string
	root     *yaml.Node
	mistakes []string
}

// report records err, unless it is nil, for the line of a top-level field. If an index is given, it is the
// line of that element of the field.
func (v *validator) report(err error, field string, index ...int) {
	if err == nil {
		return
	}
	line := lookUp(v.root, field, index...).Line
	v.mistakes = append(v.mistakes, fmt.Sprintf("%s:%d: %s", v.file, line, message(err)))
}

// lookUp returns the name of a field of a mapping or, if an index is given, that element of the field. It
// returns the mapping itself if the field is absent.
func lookUp(mapping *yaml.Node, field string, index ...int) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if name, value := mapping.Content[i], mapping.Content[i+1]; name.Value == field {
			if len(index) > 0 && index[0] < len(value.Content) {
				return value.Content[index[0]]
			}
			return name
		}
	}
	return mapping
}

// err returns Invalid with all mistakes, or nil if there are none.
func (v *validator) err() error {
	if len(v.mistakes) == 0 {
		return nil
	}
	return invalid("%s", strings.Join(v.mistakes, "\n"))
}

// between returns Invalid unless n is in a range.
func between(field string, n, least, most int, unit string) error {
	switch {
	case n == 0 && least > 0:
		return invalid("%s is required", field)
	case n > most:
		return invalid("%s has %d %s; at most %d are allowed", field, n, unit, most)
	}
	return nil
}

func checkText(field, text string, least, most int) error {
	return between(field, utf8.RuneCountInString(text), least, most, "characters")
}

func distinct[T ~string](field string, list []T) error {
	for i, element := range list {
		if slices.Contains(list[:i], element) {
			return invalid("%s has %.40q twice", field, element)
		}
	}
	return nil
}

// challenge stops at the first part with a mistake, because each part refers to the ones before it.
func (v *validator) challenge(c *Challenge) {
	parts := []func(*Challenge){v.texts, v.keyspace, v.clients, v.rules, v.scripts, v.distances, v.goal, v.variants}
	for _, validate := range parts {
		if validate(c); len(v.mistakes) > 0 {
			return
		}
	}
}

func (v *validator) texts(c *Challenge) {
	v.report(contract.CheckName("challenge", c.Name), "name")
	v.report(checkText("title", c.Title, 1, maxText), "title")
	v.report(checkText("task", c.Task, 1, maxText), "task")
	v.report(checkText("hint", c.Hint, 1, maxText), "hint")
	v.report(checkText("solved", c.Solved, 0, maxText), "solved")
	v.report(checkText("remember", c.Remember, 0, maxText), "remember")
}

func (v *validator) keyspace(c *Challenge) {
	k := &c.Keyspace
	v.report(cmp.Or(contract.CheckName("keyspace", k.Name), oneOf("mode", k.Mode, []string{"cp", "ap"})), "keyspace")
	if c.cp() {
		v.report(optional("conflict", k.Conflict, nil), "keyspace")
	} else {
		k.Conflict = cmp.Or(k.Conflict, "lww")
		v.report(oneOf("conflict", k.Conflict, []string{"lww", "siblings"}), "keyspace")
	}
	v.report(cmp.Or(between("keys", len(c.Keys), 1, maxKeys, "keys"), distinct("keys", c.keyNames())), "keys")
	for i, key := range c.Keys {
		name, ok := strings.CutPrefix(key.Name, k.Name+"/")
		if !ok {
			v.report(invalid("the key %.40q must begin with %s/", key.Name, k.Name), "keys", i)
			continue
		}
		v.report(cmp.Or(contract.CheckName("key", name), checkValues(key.Values)), "keys", i)
	}
}

func checkValues(values []string) error {
	if err := between("values", len(values), 1, maxValues, "values"); err != nil {
		return err
	}
	for _, value := range values {
		if strings.Contains(value, "#") {
			return invalid("the value %.40q has a #, which is reserved for the numbers of repeated values", value)
		}
		if err := checkText("a value", value, 1, maxLabel); err != nil {
			return err
		}
	}
	return distinct("values", values)
}

func (v *validator) clients(c *Challenge) {
	v.report(cmp.Or(between("clients", len(c.Clients), 1, maxClients, "clients"), distinct("clients", c.clientNames())), "clients")
	for i, client := range c.Clients {
		v.report(cmp.Or(checkText("name", client.Name, 1, maxLabel), oneOf("node", client.Node, nodes)), "clients", i)
	}
}

func (v *validator) rules(c *Challenge) {
	verbs := append([]Verb{Choose}, clusterVerbs...)
	v.report(cmp.Or(between("allow", len(c.Allow), 1, len(verbs), "actions"), distinct("allow", c.Allow)), "allow")
	for i, verb := range c.Allow {
		v.report(oneOf("an action", verb, verbs), "allow", i)
	}
	if choose := slices.Contains(c.Allow, Choose); choose != (len(c.Story) > 0) || choose && len(c.Allow) > 1 {
		v.report(invalid("a story and allow: [choose] need each other, and no other action can be allowed with them"), "allow")
	}
	offered, ws := levels, []string(nil)
	if !c.cp() {
		offered, ws = levels[:len(levels)-1], []string{"local", "majority", "all"}
	}
	v.report(cmp.Or(between("levels", len(c.Levels), 1, len(levels), "levels"), distinct("levels", c.Levels)), "levels")
	for i, level := range c.Levels {
		v.report(oneOf("a level", level, offered), "levels", i)
	}
	if c.MaxActions < 0 || c.MaxActions > MaxActions {
		v.report(invalid("max_actions is %d; it must be from 1 to %d", c.MaxActions, MaxActions), "max_actions")
	} else if c.MaxActions > 0 && len(c.Story) > 0 {
		v.report(invalid("a challenge with a story has no max_actions"), "max_actions")
	}
	v.report(distinct("w", c.W), "w")
	for i, w := range c.W {
		v.report(oneOf("w", w, ws), "w", i)
	}
}

func (v *validator) scripts(c *Challenge) {
	check := func(field string, actions []Action) {
		v.report(between(field, len(actions), 0, MaxActions, "actions"), field)
		for i, a := range actions {
			v.report(c.checkAction(a, clusterVerbs), field, i)
		}
	}
	check("setup", c.Setup)
	check("story", c.storyAt(c.Levels[0]))
}

func (v *validator) goal(c *Challenge) {
	v.report(between("goal", len(c.Goal), 1, maxConditions, "conditions"), "goal")
	if len(c.Goal) > 0 && len(c.Story) == 0 && !slices.ContainsFunc(c.Goal, func(cond Condition) bool { return cond.Keeps == "" }) {
		v.report(invalid("a goal that has only keeps is reached without any action; add violates, put or get"), "goal")
	}
	afterPut := false
	for i, condition := range c.Goal {
		v.report(c.checkCondition(condition, afterPut), "goal", i)
		afterPut = afterPut || condition.Put != nil
	}
}

func (v *validator) variants(c *Challenge) {
	v.report(between("variants", len(c.Variants), 0, maxVariants, "variants"), "variants")
	for i, variant := range c.Variants {
		inner := validator{file: v.file, root: lookUp(v.root, "variants", i)}
		inner.challenge(c.with(variant))
		v.mistakes = append(v.mistakes, inner.mistakes...)
	}
}
