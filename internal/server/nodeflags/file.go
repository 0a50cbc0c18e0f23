package nodeflags

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/store"
)

// maxFile is the largest size of a file of settings, in bytes.
const maxFile = 1 << 20

// notSettings are flags that say what kvnode does, so a file can't set them.
var notSettings = []string{"config", "print-config", "health"}

// setting is the value that a file gives a flag, as text. A list has a text for each element.
type setting struct {
	texts []string
	line  int
}

// fromFile sets the flags that the file names and that nothing else has set.
func (f *flags) fromFile(name string) error {
	text, err := readFile(name)
	if err != nil {
		return err
	}
	root, err := parseYAML(name, text)
	if err != nil || root == nil {
		return err
	}
	settings, err := settingsOf(name, root)
	if err != nil {
		return err
	}
	for flag, s := range settings {
		if f.origins[flag] == "" {
			f.origins[flag] = fmt.Sprintf("%s:%d", name, s.line)
			err = errors.Join(err, assign(f.set.Lookup(flag), s.texts))
		}
	}
	return err
}

// settingsOf returns the settings of a file, which is a YAML mapping from the names of flags to
// values of their types. All values were accepted by the flags of another set.
func settingsOf(name string, root *yaml.Node) (map[string]setting, error) {
	if root.Kind != yaml.MappingNode {
		return nil, badLine(name, root.Line, "a file of settings has lines such as listen: 10.0.0.1:7400")
	}
	flags, settings := newFlags(io.Discard).set, map[string]setting{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		flag := flags.Lookup(key.Value)
		switch {
		case key.Kind != yaml.ScalarNode || flag == nil:
			return nil, badLine(name, key.Line, "there is no setting %.80q", key.Value)
		case slices.Contains(notSettings, flag.Name):
			return nil, badLine(name, key.Line, "--%s can't be set in a file", flag.Name)
		case settings[flag.Name].line != 0:
			return nil, badLine(name, key.Line, "%s is already set in line %d", flag.Name, settings[flag.Name].line)
		}
		texts, ok := textsOf(value, flag)
		if !ok {
			return nil, badLine(name, value.Line, "%s must be %s", flag.Name, typeName(flag))
		}
		if err := assign(flag, texts); err != nil {
			return nil, badLine(name, value.Line, "%s is %.80q: %v", flag.Name, value.Value, err)
		}
		settings[flag.Name] = setting{texts, key.Line}
	}
	return settings, nil
}

func assign(flag *pflag.Flag, texts []string) error {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.Replace(texts)
	}
	return flag.Value.Set(texts[0])
}

// textsOf returns the value of a YAML node as a setting of the flag, or false if it has another type.
func textsOf(n *yaml.Node, flag *pflag.Flag) ([]string, bool) {
	if _, ok := flag.Value.(pflag.SliceValue); ok {
		texts := make([]string, len(n.Content))
		for i, element := range n.Content {
			texts[i] = element.Value
			if element.ShortTag() != "!!str" {
				return nil, false
			}
		}
		return texts, n.Kind == yaml.SequenceNode
	}
	return []string{n.Value}, n.Kind == yaml.ScalarNode && slices.Contains(tagsOf(flag), n.ShortTag())
}

// tagsOf returns the YAML tags of the values that a flag accepts, if it is not a list.
func tagsOf(flag *pflag.Flag) []string {
	switch kind := flag.Value.Type(); {
	case kind == "bool":
		return []string{"!!bool"}
	case kind == "size":
		return []string{"!!str", "!!int"}
	case strings.HasPrefix(kind, "int"), strings.HasPrefix(kind, "uint"):
		return []string{"!!int"}
	case strings.HasPrefix(kind, "float"):
		return []string{"!!float", "!!int"}
	}
	return []string{"!!str"}
}

// typeName describes the values that a flag accepts in a file.
func typeName(flag *pflag.Flag) string {
	_, isList := flag.Value.(pflag.SliceValue)
	switch tag := tagsOf(flag)[0]; {
	case isList:
		return "a list of texts, such as [a, b]"
	case flag.Value.Type() == "duration":
		return "a duration, such as 300ms"
	case flag.Value.Type() == "size":
		return "a size, such as 512MiB"
	case tag == "!!str":
		return `a text; quote what reads as something else, such as "1"`
	case tag == "!!bool":
		return "true or false"
	}
	return "a number"
}

// parseYAML returns the only document of a file, or nil if the file has only comments.
func parseYAML(name, text string) (*yaml.Node, error) {
	if at := tabbed.FindStringIndex(text); at != nil {
		return nil, badLine(name, lineAt(text, at[1]-1), "there is a tab; YAML needs spaces")
	}
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var doc, more yaml.Node
	switch err := decoder.Decode(&doc); {
	case errors.Is(err, io.EOF):
		return nil, nil
	case err != nil:
		if at := typographic.FindStringSubmatchIndex(text); at != nil && parsesWithStraightQuotes(text) {
			return nil, badQuote(name, lineAt(text, at[2]), text[at[2]:at[3]])
		}
		return nil, badYAML(name, err)
	}
	if err := checkQuotes(name, &doc); err != nil {
		return nil, err
	}
	if err := decoder.Decode(&more); !errors.Is(err, io.EOF) {
		if err != nil {
			return nil, badYAML(name, err)
		}
		return nil, badLine(name, more.Line, "a second document begins; a file has one")
	}
	if len(doc.Content) == 0 || doc.Content[0].ShortTag() == "!!null" {
		return nil, nil
	}
	return doc.Content[0], nil
}

var (
	tabbed   = regexp.MustCompile(`(?m)^[^#\n]*?\t`) // a tab that is not in a comment
	yamlLine = regexp.MustCompile(`^yaml: line (\d+): (.*)$`)
)

// typographicQuotes are the characters that word processors and chat programs put in place of ' and ".
const typographicQuotes = "“”„‟‘’‚‛«»"

// typographic matches a typographic quote outside a comment that stands where YAML could have a quote.
// It does not match an apostrophe within a word.
var typographic = regexp.MustCompile(`(?m)^[^#\n]*?([“”„‟‘‚‛«»]|’\B)`)

// parsesWithStraightQuotes reports whether the text is YAML once its typographic quotes are replaced.
func parsesWithStraightQuotes(text string) bool {
	straight := strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "‟", `"`, "«", `"`, "»", `"`, "‘", "'", "’", "'", "‚", "'", "‛", "'")
	return yaml.Unmarshal([]byte(straight.Replace(text)), new(yaml.Node)) == nil
}

func beginsWithTypographicQuote(text string) bool {
	return strings.IndexAny(text, typographicQuotes) == 0
}

// checkQuotes returns an error if an unquoted key or value begins with a typographic quote, which
// YAML would keep as a part of the text.
func checkQuotes(name string, n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode && n.Style == 0 && beginsWithTypographicQuote(n.Value) {
		return badQuote(name, n.Line, string([]rune(n.Value)[0]))
	}
	for _, below := range n.Content {
		if err := checkQuotes(name, below); err != nil {
			return err
		}
	}
	return nil
}

func badQuote(name string, line int, quote string) error {
	return &store.Error{
		Code: store.Invalid, Msg: fmt.Sprintf("%s:%d: %s is a typographic quote, which does not quote in YAML", name, line, quote),
		Try: `straight quotes, ' or ", in its place or around the text that has it`,
	}
}

func badYAML(name string, err error) error {
	if at := yamlLine.FindStringSubmatch(err.Error()); at != nil {
		return badFile("%s:%s: %s", name, at[1], at[2])
	}
	return badFile("%s: %v", name, err)
}

func badLine(name string, line int, format string, args ...any) error {
	return badFile("%s:%d: %s", name, line, fmt.Sprintf(format, args...))
}

func badFile(format string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: "kvnode --print-config, which prints all settings as such a file"}
}

// lineAt returns the number of the line of a position in text.
func lineAt(text string, at int) int { return 1 + strings.Count(text[:at], "\n") }

// readFile returns the text of a file in UTF-8 or, if a byte order mark says so, in UTF-16. Lines
// of the text end with "\n".
func readFile(name string) (string, error) {
	file, err := os.Open(name)
	if err != nil {
		return "", unreadable(name, err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err != nil {
		return "", unreadable(name, err)
	}
	if len(data) > maxFile {
		return "", badFile("%s has more than %d bytes", name, maxFile)
	}
	text := strings.TrimPrefix(fromUTF16(data), "\ufeff")
	text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
	for i, r := range text {
		if r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)) {
			return "", badLine(name, lineAt(text, i), "there is a character that is not in UTF-8; save the file as UTF-8")
		}
	}
	return text, nil
}

func unreadable(name string, err error) error {
	return &store.Error{Code: store.Invalid, Msg: "the file of --config can't be read", Cause: err, Try: "--config with a file that the user of kvnode may read, and not " + name}
}

// fromUTF16 returns data in UTF-8 if it begins with a byte order mark of UTF-16, and otherwise as
// it is.
func fromUTF16(data []byte) string {
	high, low := 0, 1
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		high, low = 1, 0
	case !bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		return string(data)
	}
	units := make([]uint16, 0, len(data)/2)
	for pair := range slices.Chunk(data, 2) {
		if len(pair) == 2 {
			units = append(units, uint16(pair[high])<<8|uint16(pair[low]))
		}
	}
	return string(utf16.Decode(units))
}
