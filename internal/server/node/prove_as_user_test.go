package node_test

import (
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// A user with the rights to a prefix writes one key after the other to a keyspace with several groups.
// With three replicas it fails only while the replica of the node lags; with fewer it always does.
func TestUserOfAPrefixWritesToSeveralGroupsThroughANode(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	c := startSecured(t, "n1", "n2", "n3")
	ctx, root := t.Context(), c.admin("root")
	_, err := root.CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 6, Replicas: 1})
	must(t, err)
	for user, prefix := range map[string]string{"alice": "eu/", "whole": ""} {
		_, err = root.SetUser(ctx, &kvpb.SetUserRequest{Name: user})
		must(t, err)
		c.grant(root, user, "orders", prefix, "read", "write")
	}
	const writes = 60
	for _, user := range []string{"whole", "alice"} {
		token, err := root.AddToken(ctx, &kvpb.AddTokenRequest{User: user})
		must(t, err)
		t.Run(user+" by Redis", func(t *testing.T) {
			say := c.redisClient("n1")
			if got := say("AUTH " + token.GetSecret()); got != "+OK" {
				t.Fatal(got)
			}
			failed, last := 0, ""
			for i := range writes {
				if got := say(fmt.Sprintf("SET eu/%d x", i)); got != "+OK" {
					failed, last = failed+1, got
				}
			}
			if failed > 0 {
				t.Errorf("%d of %d SETs fail: %s", failed, writes, last)
			}
		})
		for way, at := range map[string]string{"directly": "", "through n1": "n1"} {
			t.Run(user+" "+way, func(t *testing.T) {
				orders := c.client(client.Config{Certs: c.issue(user, false), At: at}).Keyspace("orders")
				failed, last := 0, error(nil)
				for i := range writes {
					if _, err := orders.Put(ctx, fmt.Sprint("eu/", i), []byte("x")); err != nil {
						failed, last = failed+1, err
					}
				}
				if failed > 0 {
					t.Errorf("%d of %d puts fail: %v", failed, writes, last)
				}
			})
		}
	}
}
