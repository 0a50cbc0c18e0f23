// Package script runs Lua scripts as Redis does, within limits on time and memory.
//
// The interpreter is gopher-lua. It cannot count memory or interrupt its own library, so this package
// does both:
//
//   - Before a script is compiled, every operation that can keep memory is rewritten to a call that
//     charges for it first (rewrite.go, guards.go). Memory that becomes garbage is not refunded.
//   - Scripts see only the functions listed in library.go. Those that can allocate much or run long are
//     written here, and check the limits.
//
// Every change of a table passes through a guard, and the guards refuse to change the libraries. So a
// script leaves nothing behind, and the next one can use the same interpreter.
package script

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"strings"
	"sync"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"
)

const (
	// MaxSource is how many bytes a script may have.
	MaxSource = 64 << 10

	// maxCached is how much memory the compiled scripts of a Cache may take.
	maxCached = 64 << 20
	// A compiled script takes about this much memory for each byte of its source, and for each function.
	compiledByte     = 64
	compiledFunction = 20 << 10

	sourceName = "user_script"
)

// Error is the failure of a script. Its text is that of a Redis error, including the first word.
type Error string

func (e Error) Error() string { return string(e) }

// Script is a compiled script. It is immutable.
type Script struct {
	SHA   string // of the source, in hex
	proto *lua.FunctionProto
	size  int
}

func hashOf(source []byte) string {
	sum := sha1.Sum(source)
	return hex.EncodeToString(sum[:])
}

func compile(source []byte) (*Script, error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("the script has %d bytes, the limit is %d", len(source), MaxSource)
	}
	chunk, err := parse.Parse(strings.NewReader(string(source)), sourceName)
	if err != nil {
		return nil, err
	}
	if chunk, err = rewrite(chunk); err != nil {
		return nil, err
	}
	proto, err := lua.Compile(chunk, sourceName)
	if err != nil {
		return nil, err
	}
	s := &Script{SHA: hashOf(source), proto: proto, size: compiledByte * len(source)}
	s.addFunction(proto)
	return s, nil
}

// addFunction counts a function and those in it. It also turns off the table arg of Lua 5.0, which a
// call would allocate without a charge.
func (s *Script) addFunction(f *lua.FunctionProto) {
	s.size += compiledFunction
	f.IsVarArg &^= lua.VarArgNeedsArg
	for _, inner := range f.FunctionPrototypes {
		s.addFunction(inner)
	}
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
	if s := c.Find(hashOf(source)); s != nil {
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
