package certs_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

func TestRotatedCAIsLikeTheOldOne(t *testing.T) {
	ca := newCA(t)
	old, err := certs.Show(ca)
	must(t, err)
	before := issue(t, ca, "n1", true, time.Hour)
	must(t, certs.RotateCA(ca))
	now, err := certs.Show(ca)
	must(t, err)
	if life := now.Ends.Sub(now.Begins); now.Name != old.Name || life != old.Ends.Sub(old.Begins) || now.Trusted != 2 {
		t.Errorf("%+v became %+v", old, now)
	}
	if err := certs.RotateCA(ca); !errors.Is(err, store.AlreadyExists) {
		t.Errorf("a second rotation before the first has ended: %v", err)
	}

	after := issue(t, ca, "n2", true, time.Hour)
	if caller, _ := shake(t, before, after, ""); caller == nil {
		t.Error("an old node accepts a new one, whose CA it does not know yet")
	}
	text, err := os.ReadFile(filepath.Join(ca, certs.CAFile))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(before, certs.CAFile), text, 0o600))
	if caller, server := shake(t, before, after, ""); caller != nil || server != nil {
		t.Errorf("both know both CAs: %v, %v", caller, server)
	}

	if removed, err := certs.FinishCA(ca); err != nil || removed != 1 {
		t.Errorf("%d CAs are removed, %v", removed, err)
	}
	last := issue(t, ca, "n3", true, time.Hour)
	if caller, _ := shake(t, last, before, ""); caller == nil {
		t.Error("a certificate of the old CA is accepted at the end")
	}
	if caller, server := shake(t, last, after, ""); caller != nil || server != nil {
		t.Errorf("certificates of the new CA: %v, %v", caller, server)
	}
}

// A rotation writes the new CA first and its key last.
func TestInterruptedRotationOfACAIsUndoneByFinish(t *testing.T) {
	ca := newCA(t)
	key, err := os.ReadFile(filepath.Join(ca, certs.CAKeyFile))
	must(t, err)
	before := issue(t, ca, "n1", true, time.Hour)
	must(t, certs.RotateCA(ca))
	must(t, os.WriteFile(filepath.Join(ca, certs.CAKeyFile), key, 0o600))
	if _, err := certs.FinishCA(ca); err != nil {
		t.Fatal(err)
	}
	after := issue(t, ca, "n2", true, time.Hour)
	if caller, server := shake(t, before, after, ""); caller != nil || server != nil {
		t.Errorf("%v, %v", caller, server)
	}
	must(t, certs.RotateCA(ca))
}

func TestNodeNeedsNoGossipKeyFile(t *testing.T) {
	ca := newCA(t)
	must(t, os.Remove(filepath.Join(ca, certs.GossipFile)))
	files, err := certs.Open(issue(t, ca, "n1", true, time.Hour))
	must(t, err)
	if keys := files.Gossip(); keys != nil {
		t.Errorf("there are %d keys", len(keys))
	}
}
