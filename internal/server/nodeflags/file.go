package nodeflags

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/yamlfile"
	"github.com/dialkv/dialkv/store"
)

// maxFile is the largest size of a file of settings, in bytes.
const maxFile = 1 << 20

const tryPrintConfig = "kvnode --print-config, which prints all settings as such a file"

// notSettings are flags that say what kvnode does, so a file can't set them.
var notSettings = []string{"config", "print-config", "health"}

// needValue are the settings whose key must have a value. Without join, for example, a node may start a second cluster.
var needValue = []string{"id", "data", "join", "certs"}

// setting is the value that a file gives a flag, as text. A list has a text for each element, and a key without a value has nil.
type setting struct {
	texts []string
	line  int
}

// fromFile sets the flags that the file names and that nothing else has set.
func (f *flags) fromFile(name string) error {
	root, err := readFile(name)
	if err != nil || root == nil {
		return err
	}
	settings, err := settingsOf(name, root)
	if err != nil {
		return err
	}
	for flag, s := range settings {
		if f.origins[flag] == "" && s.texts != nil {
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
		case value.ShortTag() == "!!null" && !slices.Contains(needValue, flag.Name):
			settings[flag.Name] = setting{line: key.Line}
			continue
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
	quoted := n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 // templates quote values of any type
	return []string{n.Value}, n.Kind == yaml.ScalarNode && (quoted || slices.Contains(tagsOf(flag), n.ShortTag()))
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

func badLine(name string, line int, format string, args ...any) error {
	return badFile("%s:%d: %s", name, line, fmt.Sprintf(format, args...))
}

func badFile(format string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: tryPrintConfig}
}

// readFile returns the only document of a file, or nil if the file has no settings.
func readFile(name string) (*yaml.Node, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, unreadable(name, err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxFile+1))
	if err != nil {
		return nil, unreadable(name, err)
	}
	if len(data) > maxFile {
		return nil, badFile("%s has more than %d bytes", name, maxFile)
	}
	doc, err := yamlfile.File{Name: name, Try: tryPrintConfig, StrictQuotes: true}.Parse(data)
	if err != nil || doc.Root == nil || doc.Root.ShortTag() == "!!null" {
		return nil, err
	}
	return doc.Root, nil
}

func unreadable(name string, err error) error {
	return &store.Error{Code: store.Invalid, Msg: "the file of --config can't be read", Cause: err, Try: "--config with a file that the user of kvnode may read, and not " + name}
}
