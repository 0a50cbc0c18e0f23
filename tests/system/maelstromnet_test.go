package system

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"
)

// maelstromNet simulates Maelstrom. It starts a process for each node and delivers messages. It
// drops a message if a partition separates the two nodes when the message arrives. It is as strict
// as Maelstrom: an invalid message, an unknown destination, and an unknown field in a reply fail
// the test.
type maelstromNet struct {
	t     *testing.T
	nodes []string

	mu      sync.Mutex
	inbox   map[string]chan []byte // by node; read by the goroutine that writes the node's input
	cut     map[[2]string]bool     // from, to
	lost    int
	carried int
	waiting map[string]chan map[string]json.RawMessage // by client and msg_id
	clients int
	msgs    int64
	over    bool
}

type maelstromMessage struct {
	Src  string                     `json:"src"`
	Dest string                     `json:"dest"`
	Body map[string]json.RawMessage `json:"body"`
}

// startMaelstrom starts n nodes and initialises them.
func startMaelstrom(t *testing.T, n int, args ...string) *maelstromNet {
	t.Helper()
	m := &maelstromNet{t: t, inbox: map[string]chan []byte{}, cut: map[[2]string]bool{}, waiting: map[string]chan map[string]json.RawMessage{}}
	for i := range n {
		m.nodes = append(m.nodes, fmt.Sprintf("n%d", i))
	}
	life, end := context.WithTimeout(context.WithoutCancel(t.Context()), 3*time.Minute)
	t.Cleanup(end)
	for _, name := range m.nodes {
		m.spawn(name, exec.CommandContext(life, kvctl(t), append([]string{"maelstrom"}, args...)...))
	}
	var started sync.WaitGroup
	for _, name := range m.nodes {
		started.Go(func() {
			c := m.client()
			reply := c.call(name, map[string]any{"type": "init", "node_id": name, "node_ids": m.nodes}, 10*time.Second)
			if typeOf(reply) != "init_ok" {
				t.Errorf("%s answers its init with %s", name, show(reply))
			}
		})
	}
	started.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return m
}

// spawn runs a node. At the end of the test it closes the node's input, and the node must exit.
func (m *maelstromNet) spawn(name string, cmd *exec.Cmd) {
	var log bytes.Buffer
	cmd.Stderr = &log
	in, err := cmd.StdinPipe()
	if err != nil {
		m.t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		m.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	inbox := make(chan []byte, maelstromQueue)
	m.inbox[name] = inbox
	go func() {
		for line := range inbox {
			_, _ = in.Write(line) // an early exit is reported at the end of the test
		}
		_ = in.Close()
	}()
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewReader(out); ; {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return
			}
			m.sent(name, line)
		}
	}()
	m.t.Cleanup(func() {
		m.mu.Lock()
		m.over = true
		close(inbox)
		m.mu.Unlock()
		<-read
		if err := cmd.Wait(); err != nil {
			m.t.Errorf("%s: %v\n%s", name, err, log.Bytes())
		}
		if m.t.Failed() && log.Len() > 0 {
			m.t.Logf("%s said:\n%s", name, log.Bytes())
		}
	})
}

// sent delivers a message from a node. Messages to other nodes take up to two milliseconds.
func (m *maelstromNet) sent(name string, line []byte) {
	var msg maelstromMessage
	if err := json.Unmarshal(line, &msg); err != nil || msg.Src != name || msg.Body == nil {
		m.t.Errorf("%s wrote %.200s, which is no message of its own: %v", name, line, err)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.inbox[msg.Dest] != nil:
		time.AfterFunc(time.Duration(rand.Int64N(int64(2*time.Millisecond))), func() { m.arrive(msg, line) })
	case m.over:
	default:
		key := msg.Dest + "/" + string(msg.Body["in_reply_to"])
		reply := m.waiting[key]
		delete(m.waiting, key)
		if reply == nil {
			m.t.Errorf("%s replied to nobody, after which Maelstrom does not read it any more: %.200s", name, line)
			return
		}
		reply <- msg.Body
	}
}

func (m *maelstromNet) arrive(msg maelstromMessage, line []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.over:
	case m.cut[[2]string{msg.Src, msg.Dest}]:
		m.lost++
	default:
		m.carried++
		m.put(msg.Dest, line)
	}
}

// maelstromQueue is the capacity of an inbox. Maelstrom's queues are unbounded: with bounded ones,
// nodes that wait for each other to read could deadlock.
const maelstromQueue = 1 << 17

func (m *maelstromNet) put(node string, line []byte) {
	select {
	case m.inbox[node] <- line:
	default:
		m.t.Errorf("%s has not read %d messages", node, maelstromQueue)
	}
}

// partition cuts the side off from all others.
func (m *maelstromNet) partition(side ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.nodes {
		for _, b := range m.nodes {
			m.cut[[2]string{a, b}] = slices.Contains(side, a) != slices.Contains(side, b)
		}
	}
}

func (m *maelstromNet) heal() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.cut)
}

func (m *maelstromNet) losses() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lost
}

// maelstromClient simulates a client of Maelstrom.
type maelstromClient struct {
	net  *maelstromNet
	name string
}

func (m *maelstromNet) client() *maelstromClient {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clients++
	return &maelstromClient{m, fmt.Sprintf("c%d", m.clients)}
}

// call sends a request and returns the body of the reply, or nil after the timeout. The client
// still accepts a later reply, like Maelstrom's reusable clients.
func (c *maelstromClient) call(node string, body map[string]any, patience time.Duration) map[string]json.RawMessage {
	m := c.net
	reply := make(chan map[string]json.RawMessage, 1)
	m.mu.Lock()
	m.msgs++
	body["msg_id"] = m.msgs
	m.waiting[fmt.Sprintf("%s/%d", c.name, m.msgs)] = reply
	line, _ := json.Marshal(map[string]any{"id": m.msgs, "src": c.name, "dest": node, "body": body})
	m.put(node, append(line, '\n'))
	m.mu.Unlock()
	select {
	case r := <-reply:
		m.strict(fmt.Sprint(body["type"]), r)
		return r
	case <-time.After(patience):
		return nil
	}
}

// closed lists the fields of each reply besides type, in_reply_to and msg_id. Maelstrom's schemas
// allow no other fields, except in errors.
var closed = map[string][]string{
	"init_ok": {}, "topology_ok": {}, "read_ok": {"value"}, "write_ok": {}, "cas_ok": {}, "add_ok": {},
}

func (m *maelstromNet) strict(request string, reply map[string]json.RawMessage) {
	kind := typeOf(reply)
	if kind == "error" {
		return
	}
	want, known := closed[kind]
	if kind != request+"_ok" || !known {
		m.t.Errorf("a %s was answered with %s", request, show(reply))
		return
	}
	for name := range reply {
		if !slices.Contains(append([]string{"type", "in_reply_to", "msg_id"}, want...), name) {
			m.t.Errorf("%s has a field %q, which Maelstrom refuses", kind, name)
		}
	}
	for _, name := range want {
		if reply[name] == nil {
			m.t.Errorf("%s has no field %q", kind, name)
		}
	}
}

func typeOf(body map[string]json.RawMessage) (kind string) {
	_ = json.Unmarshal(body["type"], &kind)
	return kind
}

// codeOf returns the code of an error reply, or -1 for other replies.
func codeOf(body map[string]json.RawMessage) int {
	code := -1
	if typeOf(body) == "error" {
		_ = json.Unmarshal(body["code"], &code)
	}
	return code
}

func show(body map[string]json.RawMessage) string {
	if body == nil {
		return "nothing"
	}
	b, _ := json.Marshal(body)
	return string(b)
}
