package membership

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// Three members get keys one after the other, and then accept nothing else one after the other, in
// every order. They always find each other, and understand each other's packets.
func TestMembersGetKeysOneByOne(t *testing.T) {
	linktest.Large(t)
	orders := [][]string{{"n1", "n2", "n3"}, {"n1", "n3", "n2"}, {"n2", "n1", "n3"}, {"n2", "n3", "n1"}, {"n3", "n1", "n2"}, {"n3", "n2", "n1"}}
	for i, first := range orders {
		for _, then := range orders {
			t.Run(strings.Join(slices.Concat(first, then), ","), func(t *testing.T) {
				bubble(t, func(t *testing.T, r *rig) {
					c := &conversion{rig: r, keys: map[string]bool{}}
					for _, name := range orders[i] {
						c.start(name, Config{})
					}
					c.settle()
					for _, name := range first {
						c.restart(name, Config{Keys: [][]byte{slices.Repeat([]byte{1}, 32)}, Plain: c.hasNoKeys})
					}
					for _, name := range then {
						c.restart(name, Config{Keys: [][]byte{slices.Repeat([]byte{1}, 32)}})
					}
				})
			})
		}
	}
}

// conversion is a cluster whose members get keys.
type conversion struct {
	*rig
	mu     sync.Mutex
	keys   map[string]bool // by node: it has keys
	misses []string        // what the members log about packets that were not understood
}

func (c *conversion) hasNoKeys(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.keys[node]
}

func (c *conversion) start(name string, cfg Config) {
	c.mu.Lock()
	c.keys[name] = len(cfg.Keys) > 0
	c.mu.Unlock()
	cfg.Profile, cfg.Meta = Classroom, []byte(fmt.Sprint(time.Now()))
	cfg.Peers = func() []string { return five[:3] }
	cfg.Events.Log = func(line string) {
		closed := strings.Contains(line, "closed network connection") // of the process before
		if strings.Contains(line, "[ERR]") && !closed || strings.Contains(line, "UDP probes failed") {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.misses = append(c.misses, name+": "+line)
		}
	}
	c.rig.start(name, cfg)
}

func (c *conversion) restart(name string, cfg Config) {
	c.t.Helper()
	c.close(name)
	c.start(name, cfg)
	c.settle()
}

// settle waits until all members see each other. From then on they must understand every message.
func (c *conversion) settle() {
	c.t.Helper()
	for _, name := range five[:3] {
		c.await(name, 20*time.Second, five[:3]...)
	}
	c.mu.Lock()
	c.misses = nil
	c.mu.Unlock()
	time.Sleep(10 * time.Second)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.misses) > 0 {
		c.t.Errorf("members that see each other do not understand each other:\n%s", strings.Join(c.misses, "\n"))
	}
	for _, name := range five[:3] {
		c.await(name, time.Second, five[:3]...)
	}
}
