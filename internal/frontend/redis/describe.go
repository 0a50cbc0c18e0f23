package redis

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/glob"
)

// describe is COMMAND.
func (k *call) describe() error {
	known := k.server.commands
	if len(k.args) == 1 {
		return k.describeAll(slices.Sorted(maps.Keys(known)))
	}
	switch strings.ToUpper(string(k.args[1])) {
	case "COUNT":
		k.out.integer(int64(len(known)))
	case "INFO":
		return k.describeAll(k.args.texts(2))
	case "DOCS": // redis-cli shows hints from it
		k.out.dictionary(0)
	case "GETKEYS":
		return k.describeKeys(k.args[2:])
	default:
		return k.unknownSubcommand()
	}
	return nil
}

// describeKeys is COMMAND GETKEYS.
func (k *call) describeKeys(args arguments) error {
	if len(args) == 0 {
		return wrongArity("command|getkeys")
	}
	c := k.server.commands[args.name()]
	switch {
	case c == nil:
		return refusal("ERR Invalid command specified")
	case c.first == 0 && !c.isScript():
		return refusal("ERR The command has no key arguments")
	case !c.takes(len(args)):
		return refusal("ERR Invalid number of arguments specified for command")
	}
	keys := c.keysOf(args)
	k.out.array(len(keys))
	for _, key := range keys {
		k.out.bulk(key)
	}
	return nil
}

func (k *call) describeAll(names []string) error {
	k.out.array(len(names))
	for _, name := range names {
		if err := k.checkAnswer(); err != nil {
			return err
		}
		c := k.server.commands[strings.ToLower(name)]
		if c == nil {
			k.out.null()
			continue
		}
		k.out.array(10)
		k.out.text(c.name)
		k.out.integer(int64(c.arity))
		k.out.set(1)
		if c.write {
			k.out.status("write")
		} else {
			k.out.status("readonly")
		}
		for _, n := range []int{c.first, c.last, c.step} {
			k.out.integer(int64(n))
		}
		for range 4 { // categories of ACL, tips, specifications of keys, and subcommands
			k.out.set(0)
		}
	}
	return nil
}

// config is CONFIG GET of the settings that clients ask for.
func (k *call) config() error {
	if !strings.EqualFold(string(k.args[1]), "GET") || len(k.args) < 3 {
		return k.unknownSubcommand("GET")
	}
	var found [][2]string
	for _, setting := range [][2]string{{"appendonly", "yes"}, {"save", ""}} {
		matches := func(pattern []byte) bool {
			return glob.Compile(bytes.ToLower(pattern), len(setting[0])).Match(setting[0])
		}
		if slices.ContainsFunc(k.args[2:], matches) {
			found = append(found, setting)
		}
	}
	k.out.dictionary(len(found))
	for _, setting := range found {
		k.out.text(setting[0])
		k.out.text(setting[1])
	}
	return nil
}

// info is INFO. It has what clients read before they use a server.
func (k *call) info() error {
	s := k.server
	s.mu.Lock()
	open := len(s.open)
	s.mu.Unlock()
	var sections []string
	for _, section := range [][2]string{
		{"Server", fmt.Sprintf("redis_version:%s\nredis_mode:standalone\nserver_name:dialkv\nnode:%s\n", version, s.cfg.Node)},
		{"Clients", fmt.Sprintf("connected_clients:%d\nmaxclients:%d\n", open, MaxConns)},
		{"Persistence", "loading:0\n"},
		{"Replication", "role:master\n"},
	} {
		if len(k.args) == 1 || k.args.namesSection(section[0], "default", "all", "everything") {
			sections = append(sections, "# "+section[0]+"\n"+section[1])
		}
	}
	// Clients send INFO when they connect. That must not fail, or take long in a large keyspace.
	named := k.args.namesSection("keyspace")
	if named || len(k.args) == 1 || k.args.namesSection("default", "all", "everything") {
		text, err := k.keyspaceSection(named)
		if err != nil && named {
			return err
		}
		sections = append(sections, "# Keyspace\n"+text)
	}
	k.out.verbatim(strings.ReplaceAll(strings.Join(sections, "\n"), "\n", "\r\n"))
	return nil
}

func (args arguments) namesSection(names ...string) bool {
	return slices.ContainsFunc(args[1:], func(arg []byte) bool {
		return slices.ContainsFunc(names, func(name string) bool { return strings.EqualFold(name, string(arg)) })
	})
}

// keyspaceSection returns the line of INFO for the connection's keyspace, or "" if it is empty. Unless all is set,
// it also returns "" if the keyspace is large.
func (k *call) keyspaceSection(all bool) (string, error) {
	if !all {
		var cancel context.CancelFunc
		k.ctx, cancel = context.WithTimeout(k.ctx, censusTime)
		defer cancel()
	}
	if err := k.needKeyspace(); err != nil {
		return "", err
	}
	c, complete, err := k.takeCensus(all)
	if !complete || c.keys == 0 {
		return "", err
	}
	return fmt.Sprintf("db%d:keys=%d,expires=%d,avg_ttl=0\n", k.conn.database, c.keys, c.expires), nil
}

// censusTime is how long an INFO waits for the keys if it has not asked for them by name.
const censusTime = 200 * time.Millisecond
