// Package redistest has a client of the Redis protocol for tests, and runs scripts without a node.
package redistest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Client is a connection to a node or to Redis. An error of the connection ends the test.
type Client struct {
	t *testing.T
	net.Conn
	In *bufio.Reader
}

// Dial connects to addr and sends commands, which must succeed.
func Dial(t *testing.T, addr string, commands ...string) *Client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	r := NewClient(t, conn)
	for _, command := range commands {
		if got := r.Do(command); strings.HasPrefix(got, "-") {
			t.Fatalf("%s: %s", command, got)
		}
	}
	return r
}

// NewClient returns a client on conn, which is closed when the test ends.
func NewClient(t *testing.T, conn net.Conn) *Client {
	t.Helper()
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &Client{t, conn, bufio.NewReader(conn)}
}

// Do sends an inline command and returns the answer in short.
func (c *Client) Do(command string) string {
	c.t.Helper()
	return c.Ask(command).String()
}

// Send writes bytes to the connection.
func (c *Client) Send(bytes string) {
	c.t.Helper()
	if _, err := io.WriteString(c, bytes); err != nil {
		c.t.Fatal(err)
	}
}

// Reply is an answer as it was sent.
type Reply struct {
	Kind  byte   // its first byte; 0 if the connection is closed
	Text  string // a string, or else the rest of the first line
	Null  bool
	Items []Reply // of an array or a set, or the keys and values of a map
}

// Reply reads the next reply.
func (c *Client) Reply() Reply {
	c.t.Helper()
	line, err := c.In.ReadString('\n')
	if err == io.EOF && line == "" {
		return Reply{}
	}
	if err != nil {
		c.t.Fatalf("%q, %v", line, err)
	}
	r := Reply{Kind: line[0], Text: strings.TrimSuffix(line[1:], "\r\n")}
	size, _ := strconv.Atoi(r.Text)
	switch {
	case strings.IndexByte("+-:", r.Kind) >= 0:
	case r.Kind == '_' || size < 0:
		r.Null = true
	case r.Kind == '$' || r.Kind == '=':
		value := make([]byte, size+2)
		if _, err := io.ReadFull(c.In, value); err != nil {
			c.t.Fatal(err)
		}
		r.Text = string(value[:size])
	default:
		if r.Kind == '%' {
			size *= 2
		}
		for r.Text = ""; size > 0; size-- {
			r.Items = append(r.Items, c.Reply())
		}
	}
	return r
}

// String returns the reply in short: a string as it is, a number with its colon, a status with its plus, an
// error with its minus, nil, arrays and maps in brackets, or "closed".
func (r Reply) String() string {
	switch {
	case r.Kind == 0:
		return "closed"
	case r.Null:
		return "nil"
	case r.Kind == '$' || r.Kind == '=':
		return r.Text
	case strings.IndexByte("+-:", r.Kind) >= 0:
		return string(r.Kind) + r.Text
	}
	return fmt.Sprint(r.Items)
}

// Answer returns the next answer in short.
func (c *Client) Answer() string {
	c.t.Helper()
	return c.Reply().String()
}

// Ask sends an inline command and returns the reply.
func (c *Client) Ask(command string) Reply {
	c.t.Helper()
	c.Send(command + "\r\n")
	return c.Reply()
}

// Bulk returns a command as an array.
func Bulk(words ...string) string {
	var out strings.Builder
	fmt.Fprintf(&out, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(&out, "$%d\r\n%s\r\n", len(w), w)
	}
	return out.String()
}
