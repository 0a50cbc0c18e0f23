package localcluster_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestPipesActAsTheUserOfTheToken(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := localcluster.Piped{Memory: memoryOf(t, localcluster.MemoryConfig{Nodes: 1, Certs: true})}
		s := &site{Memory: c.Memory, t: t}
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "jobs", Mode: "cp"})
		admin, err := c.Admin("n1")
		s.must(nil, err)
		s.must(admin.SetUser(s.ctx(), &kvpb.SetUserRequest{Name: "guest"}))
		s.must(admin.Grant(s.ctx(), &kvpb.GrantRequest{Role: "guest", Range: &kvpb.KeyRange{Keyspace: "jobs", Prefix: "own", Rights: []string{"read"}}}))
		token, err := admin.AddToken(s.ctx(), &kvpb.AddTokenRequest{User: "guest"})
		s.must(nil, err)
		time.Sleep(time.Second)
		exchange := func(conn net.Conn, request, want string) {
			t.Helper()
			s.must(fmt.Fprint(conn, request))
			if answer, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(answer, want) {
				t.Errorf("%.30q: %q, %v; want %s", request, answer, err, want)
			}
		}

		web, err := c.DialHTTP(s.ctx(), "n1")
		s.must(nil, err)
		defer web.Close()
		exchange(web, "GET /v1/keyspaces/jobs/keys/other HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer "+token.GetSecret()+"\r\n\r\n", "HTTP/1.1 403")

		redis, err := c.DialRedis(s.ctx(), "n1")
		s.must(nil, err)
		defer redis.Close()
		exchange(redis, "AUTH "+token.GetSecret()+"\r\n", "+OK")
		exchange(redis, "GET own\r\n", "$-1")
		exchange(redis, "GET other\r\n", "-NOPERM")
	})
}
