package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// command is a command as its help describes it.
type command struct {
	path    string   // as it is typed, "kvctl cluster start"
	aliases []string // its other names
	flags   map[string]flagSpec
	below   []string // names of its subcommands
}

type flagSpec struct{ kind, value, short string }

var (
	// A line of help on a flag: "  -o, --output string   table or json (default "table")".
	flagLine    = regexp.MustCompile(`^ +(?:-(\w), )?--([\w-]+)(?:\[=true\|false\]| (\S+))?   *(.*)$`)
	defaultText = regexp.MustCompile(`\(default (.*)\)$`)
	lineWrap    = regexp.MustCompile(`\n {16,}`) // within the help on a flag
	aliasLine   = regexp.MustCompile(`\nAliases:\n  (.*)\n`)
	commandLine = regexp.MustCompile(`^  ([\w-]+) +\S`)
)

// otherSections are the headings of a help text below which there are no commands. Those of commands
// differ: "Available Commands:", or the name of a group.
var otherSections = []string{"Usage:", "Aliases:", "Examples:", "Flags:", "Global Flags:"}

// brokenCommands lists commands, aliases and flags of kvctl and kvnode that the release had and that
// were removed or changed. It compares the output of --help: commands and flags that this did not
// show were never promised.
func brokenCommands(ctx context.Context, root string, r release) ([]string, error) {
	before, err := r.programs(ctx, root)
	if err != nil {
		return nil, err
	}
	now, err := os.MkdirTemp("", "compat-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(now) }()
	if err := build(ctx, root, now); err != nil {
		return nil, err
	}
	var broken []string
	for _, program := range []string{"kvctl", "kvnode"} {
		found, err := compareCommand(ctx, before, now, program)
		if err != nil {
			return nil, err
		}
		broken = append(broken, found...)
	}
	return broken, nil
}

func compareCommand(ctx context.Context, before, now, path string) ([]string, error) {
	old, err := describe(ctx, before, path)
	if err != nil {
		return nil, err
	}
	if old == nil {
		return nil, fmt.Errorf("%s: the released program lists it and does not know it", path)
	}
	if len(old.flags) == 0 {
		return nil, fmt.Errorf("%s --help of the released program shows no flag", path)
	}
	current, err := describe(ctx, now, path)
	if err != nil {
		return nil, err
	}
	if current == nil {
		return []string{path + ": command removed"}, nil
	}
	broken := compareFlags(ctx, now, *old, *current)
	for _, alias := range old.aliases {
		if !slices.Contains(current.aliases, alias) {
			broken = append(broken, path+": alias "+alias+" removed")
		}
	}
	for _, name := range old.below {
		found, err := compareCommand(ctx, before, now, path+" "+name)
		if err != nil {
			return nil, err
		}
		broken = append(broken, found...)
	}
	return broken, nil
}

func compareFlags(ctx context.Context, dir string, old, current command) (broken []string) {
	for name, was := range old.flags {
		is, ok := current.flags[name]
		says := old.path + " --" + name + ": "
		switch {
		case !ok && hidden(ctx, dir, old.path, name, was):
		case !ok:
			broken = append(broken, says+"flag removed")
		case is.kind != was.kind:
			broken = append(broken, fmt.Sprintf("%sits type was %q, it is %q", says, was.kind, is.kind))
		case is.value != was.value:
			broken = append(broken, fmt.Sprintf("%sits default was %q, it is %q", says, was.value, is.value))
		case was.short != "" && is.short != was.short:
			broken = append(broken, fmt.Sprintf("%s-%s removed", says, was.short))
		}
	}
	return broken
}

// hidden reports whether the command accepts a flag that its help does not show, such as a
// deprecated one.
func hidden(ctx context.Context, dir, path, name string, was flagSpec) bool {
	value := map[string]string{"": "true", "int": "1", "uint": "1", "float": "1", "duration": "1s"}[was.kind]
	_, err := help(ctx, dir, path, "--"+name+"="+value)
	return err == nil
}

// describe returns a command as its help describes it, or nil if the program in dir has no such
// command.
func describe(ctx context.Context, dir, path string) (*command, error) {
	text, err := help(ctx, dir, path)
	var failed *exec.ExitError
	if err != nil && !errors.As(err, &failed) {
		return nil, err
	}
	usage := strings.Contains(text, "\nUsage:\n  "+path+" ") || strings.Contains(text, "\nUsage:\n  "+path+"\n")
	if err != nil || !usage && strings.Contains(path, " ") { // for an unknown command, help describes its parent
		return nil, nil
	}
	c := &command{path: path, flags: map[string]flagSpec{}}
	if names := aliasLine.FindStringSubmatch(text); names != nil {
		c.aliases = strings.Split(names[1], ", ")[1:] // the first is the name itself
	}
	commands := false
	for line := range strings.Lines(lineWrap.ReplaceAllString(text, " ")) {
		line = strings.TrimRight(line, "\n")
		if f := flagLine.FindStringSubmatch(line); f != nil {
			is := flagSpec{kind: f[3], short: f[1]}
			if value := defaultText.FindStringSubmatch(f[4]); value != nil {
				is.value = value[1]
			}
			c.flags[f[2]] = is
		}
		if below := commandLine.FindStringSubmatch(line); commands && below != nil && below[1] != "help" && below[1] != "completion" {
			c.below = append(c.below, below[1])
		}
		if line == "" || strings.HasSuffix(line, ":") {
			commands = line != "" && !slices.Contains(otherSections, line)
		}
	}
	return c, nil
}

func help(ctx context.Context, dir, path string, args ...string) (string, error) {
	words := strings.Fields(path)
	cmd := exec.CommandContext(ctx, filepath.Join(dir, words[0]), append(append(words[1:], args...), "--help")...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}
