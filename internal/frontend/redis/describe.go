package redis

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// describe is COMMAND.
func (k *call) describe() error {
	known := k.conn.server.commands
	if len(k.args) == 1 {
		k.describeAll(slices.Sorted(maps.Keys(known)))
		return nil
	}
	switch strings.ToUpper(string(k.args[1])) {
	case "COUNT":
		k.out.integer(int64(len(known)))
	case "INFO":
		k.describeAll(k.args.texts(2))
	case "DOCS": // redis-cli shows hints from it
		k.out.dictionary(0)
	default:
		return k.unknownSubcommand()
	}
	return nil
}

func (k *call) describeAll(names []string) {
	k.out.array(len(names))
	for _, name := range names {
		c := k.conn.server.commands[strings.ToLower(name)]
		if c == nil {
			k.out.null()
			continue
		}
		k.out.array(6)
		k.out.text(c.name)
		k.out.integer(int64(c.arity))
		k.out.array(1)
		if c.write {
			k.out.status("write")
		} else {
			k.out.status("readonly")
		}
		for _, n := range []int{c.first, c.last, c.step} {
			k.out.integer(int64(n))
		}
	}
}

// config is CONFIG GET of the settings that clients ask for.
func (k *call) config() error {
	if !strings.EqualFold(string(k.args[1]), "GET") || len(k.args) < 3 {
		return k.unknownSubcommand()
	}
	var found [][2]string
	for _, setting := range [][2]string{{"appendonly", "yes"}, {"save", ""}} {
		if slices.ContainsFunc(k.args[2:], func(pattern []byte) bool { return matches(bytes.ToLower(pattern), []byte(setting[0])) }) {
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
	s := k.conn.server
	s.mu.Lock()
	open := len(s.open)
	s.mu.Unlock()
	k.out.text(strings.ReplaceAll(fmt.Sprintf(`# Server
redis_version:%s
redis_mode:standalone
server_name:dialkv
node:%s

# Clients
connected_clients:%d
maxclients:%d

# Persistence
loading:0

# Replication
role:master
`, version, s.cfg.Node, open, MaxConns), "\n", "\r\n"))
	return nil
}
