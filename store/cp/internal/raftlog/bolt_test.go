//go:build !js

package raftlog

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
)

func TestBoltReadErrorsNameTheFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "raft.db")
	raw, err := openBolt(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = raw.Close() }()
	garbage := []byte("has no valid checksum")
	if err := errors.Join(raw.StoreLog(&raft.Log{Index: 1, Data: garbage}), raw.Set(TermKey, garbage)); err != nil {
		t.Fatal(err)
	}
	l := boltLog{BoltStore: raw, path: path}
	_, termErr := l.Get(TermKey)
	for _, err := range []error{termErr, l.GetLog(1, new(raft.Log))} {
		if !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), path) {
			t.Errorf("got %v, want ErrCorrupt that names %s", err, path)
		}
	}
}
