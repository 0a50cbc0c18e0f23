// Package script runs Lua scripts as Redis does, within limits on time and memory.
//
// Package lua interprets the language. This package adds the libraries redis and cjson, converts between
// values and answers, and enforces the limits. The libraries are read-only, so all runs share them.
package script

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
)

const (
	// MaxSource is how many bytes a script may have.
	MaxSource = 64 << 10

	// maxCached is how much memory the compiled scripts of a Cache may take.
	maxCached = 64 << 20
	// A compiled script takes about this much memory for each byte of its source, and for each function.
	compiledByte     = 96
	compiledFunction = 20 << 10
)

// Error is the failure of a script. Its text is that of a Redis error, including the first word.
type Error string

func (e Error) Error() string { return string(e) }

// Script is a compiled script. It is immutable.
type Script struct {
	SHA     string // of the source, in hex
	program *lua.Program
	size    int
}

// Hash returns the name of a script.
func Hash(source []byte) string {
	sum := sha1.Sum(source)
	return hex.EncodeToString(sum[:])
}

func compile(source []byte) (*Script, error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("the script has %d bytes, the limit is %d", len(source), MaxSource)
	}
	if bytes.HasPrefix(source, []byte("#!")) {
		return nil, errors.New("a shebang line (#!lua) is not supported")
	}
	program, err := lua.Compile(source)
	if err != nil {
		return nil, err
	}
	size := compiledByte*len(source) + compiledFunction*(1+program.Functions)
	return &Script{SHA: Hash(source), program: program, size: size}, nil
}

// Cache holds compiled scripts by their hashes. When it is full, it forgets the least recently used ones.
// The zero value is empty, and it is safe for concurrent use.
type Cache struct {
	compiling sync.Mutex // limits the memory and the processors that compilers take

	mu      sync.Mutex
	scripts map[string]*cached
	size    int
	uses    uint64
}

type cached struct {
	script  *Script
	lastUse uint64
}

// Load returns the script with this source, and compiles it if necessary. It returns an Error if the
// source is not valid.
func (c *Cache) Load(source []byte) (*Script, error) {
	if s := c.Find(Hash(source)); s != nil {
		return s, nil
	}
	c.compiling.Lock()
	defer c.compiling.Unlock()
	s, err := compile(source)
	if err != nil {
		return nil, Error("ERR Error compiling script (new function): " + strings.TrimSpace(err.Error()))
	}
	c.add(s)
	return s, nil
}

// Find returns the script with the hash, or nil.
func (c *Cache) Find(sha string) *Script {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := c.scripts[strings.ToLower(sha)]
	if found == nil {
		return nil
	}
	c.uses++
	found.lastUse = c.uses
	return found.script
}

// Flush forgets all scripts.
func (c *Cache) Flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scripts, c.size = nil, 0
}

func (c *Cache) add(s *Script) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scripts[s.SHA] != nil {
		return
	}
	for len(c.scripts) > 0 && c.size+s.size > maxCached {
		c.evict()
	}
	if c.scripts == nil {
		c.scripts = make(map[string]*cached)
	}
	c.uses++
	c.scripts[s.SHA] = &cached{s, c.uses}
	c.size += s.size
}

func (c *Cache) evict() {
	var oldest *cached
	for _, entry := range c.scripts {
		if oldest == nil || entry.lastUse < oldest.lastUse {
			oldest = entry
		}
	}
	delete(c.scripts, oldest.script.SHA)
	c.size -= oldest.script.size
}
