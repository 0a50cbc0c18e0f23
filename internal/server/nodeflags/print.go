package nodeflags

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/yamlfile"
)

//go:generate go test . -run TestReferenceIsCurrent -rewrite

// printSettings writes all settings as a file for --config. Each line has a comment with the
// origin of its value.
func (f *flags) printSettings(out io.Writer) error {
	settings := &yaml.Node{Kind: yaml.MappingNode}
	f.set.VisitAll(func(flag *pflag.Flag) {
		if slices.Contains(notSettings, flag.Name) {
			return
		}
		value := valueNode(flag)
		value.LineComment = fmt.Sprintf("# %s", cmp.Or(f.origins[flag.Name], "default"))
		settings.Content = append(settings.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: flag.Name}, value)
	})
	text, err := yaml.Marshal(settings)
	if err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	_, err = out.Write(text)
	return err
}

// valueNode returns the value of a flag as a file has it: see textsOf.
func valueNode(flag *pflag.Flag) *yaml.Node {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		n := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
		for _, text := range list.GetSlice() {
			n.Content = append(n.Content, textNode(text))
		}
		return n
	}
	if tagsOf(flag)[0] == "!!str" {
		return textNode(flag.Value.String())
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: flag.Value.String()}
}

// textNode returns a text on one line, with quotes if YAML needs them.
func textNode(text string) *yaml.Node {
	n := &yaml.Node{}
	n.SetString(text)
	if n.Style == yaml.LiteralStyle || yamlfile.NeedsQuotes(text) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
