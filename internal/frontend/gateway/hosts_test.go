package gateway_test

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/store"
)

func TestOnlyOwnHostsAreAccepted(t *testing.T) {
	hosts := gateway.Hosts{"n1", "KV.example", ""}
	for header, accepted := range map[string]bool{
		"127.0.0.1:80": true, "[::1]:80": true, "[::1]": true, "localhost": true, "n1:7480": true, "kv.EXAMPLE.:80": true,
		"": false, ":80": false, "n10": false, "n1.example": false, "a.kv.example": false, "localhost.example": false,
	} {
		if err := hosts.Refuse(header); (err == nil) != accepted {
			t.Errorf("Host: %s returns %v", header, err)
		}
	}
}

func TestHostsAreNames(t *testing.T) {
	if err := (gateway.Hosts{"n1", "my_db.example.", "::1"}).Check(); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"", "*", "*.example", "kv.example:80", "http://kv.example"} {
		if err := (gateway.Hosts{name}).Check(); !errors.Is(err, store.Invalid) {
			t.Errorf("%q returns %v", name, err)
		}
	}
}
