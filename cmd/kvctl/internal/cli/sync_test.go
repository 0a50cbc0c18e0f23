package cli

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestSyncWhile(t *testing.T) {
	errWrite, errSync := errors.New("write failed"), errors.New("sync failed")
	for _, tc := range []struct {
		name                    string
		writeErr, syncErr, want error
		wantSyncs               int
	}{
		{name: "syncs until the file is written", wantSyncs: 3},
		{name: "keeps the error of an early sync", syncErr: errSync, want: errSync, wantSyncs: 1},
		{name: "prefers the error of the write", writeErr: errWrite, syncErr: errSync, want: errWrite, wantSyncs: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				syncs := 0
				err := syncWhile(func() error {
					time.Sleep(3*syncInterval + syncInterval/2)
					return tc.writeErr
				}, func() error {
					syncs++
					return tc.syncErr
				})
				if !errors.Is(err, tc.want) || syncs != tc.wantSyncs {
					t.Errorf("got %v after %d syncs, want %v after %d", err, syncs, tc.want, tc.wantSyncs)
				}
			})
		})
	}
}
