package node_test

import (
	"bufio"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// redisClient sends commands to a node, and returns the first line of each answer.
func (r *secured) redisClient(name string) func(command string) string {
	r.t.Helper()
	conn, err := net.Dial("tcp", r.nodes[name].RedisAddr())
	must(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close() })
	must(r.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	in := bufio.NewReader(conn)
	return func(command string) string {
		r.t.Helper()
		_, err := conn.Write([]byte(command + "\r\n"))
		must(r.t, err)
		line, err := in.ReadString('\n')
		must(r.t, err)
		return strings.TrimSpace(line)
	}
}

func TestRedisClientReachesOnlyWhatItsUserMay(t *testing.T) {
	t.Parallel()
	c := startSecured(t, "n1")
	ctx, root := t.Context(), c.admin("root")
	_, err := root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"})
	must(t, err)
	_, err = root.SetUser(ctx, &kvpb.SetUserRequest{Name: "alice"})
	must(t, err)
	c.grant(root, "alice", "orders", "eu/", "read", "write")
	token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: "alice"})
	must(t, err)

	do := c.redisClient("n1")
	secret := token.GetSecret()
	for _, step := range [][2]string{
		{"GET eu/1", "-NOAUTH "}, {"PING", "-NOAUTH "}, {"HELLO 3", "-NOAUTH "}, {"EXEC", "-ERR EXEC without MULTI"},
		{"AUTH alice.wrong", "-WRONGPASS "}, {"AUTH bob " + secret, "-WRONGPASS "}, {"GET eu/1", "-NOAUTH "},
		{"AUTH " + secret, "+OK"}, {"AUTH alice@orders:strong " + secret, "+OK"},
		{"SET eu/1 paid", "+OK"}, {"GET eu/1", "$4"},
	} {
		if got := do(step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%.20s: got %s, want %s", step[0], got, step[1])
		}
		if step[0] == "GET eu/1" && step[1] == "$4" {
			do("") // the value
		}
	}
	for _, command := range []string{"GET us/1", "SET us/1 x", "SCAN 0", "DBSIZE", "DEL us/1"} {
		if got := do(command); !strings.HasPrefix(got, "-NOPERM ") {
			t.Errorf("%s: got %s", command, got)
		}
	}
	if got := c.redisClient("n1")("*11"); !strings.Contains(got, "unauthenticated multibulk length") {
		t.Errorf("a client that nobody knows sends 11 arguments: %s", got)
	}
	if do("RESET"); !strings.Contains(do("*11"), "unauthenticated multibulk length") {
		t.Error("a client sends 11 arguments after RESET")
	}
	do = c.redisClient("n1")
	do("AUTH " + secret)
	_, err = root.RevokeToken(ctx, &kvpb.RevokeTokenRequest{User: "alice", Id: token.GetId()})
	must(t, err)
	await(t, "the token is still valid", func() bool { return strings.HasPrefix(do("SET eu/1 sent"), "-NOAUTH ") })
}
