package cp_test

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// unwritableTerm is a log on storage that has failed since it was opened.
type unwritableTerm struct{ cp.Log }

func (unwritableTerm) SetUint64([]byte, uint64) error { return engine.ErrFailed }

func TestStorageThatFailsWhileRaftStartsIsAnError(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.put("k", "v")
		c.configure = func(cfg *cp.Config) {
			cfg.OpenLog = func(e *engine.Engine, group store.GroupID) (cp.Log, io.Closer, error) {
				log, closer, err := cp.EngineLog(e, group)
				return unwritableTerm{log}, closer, err
			}
		}
		m := c.start("n1", c.crash(c.nodes["n1"]), c.names)
		<-time.After(time.Second)
		if c.crash(m); !errors.Is(m.err, engine.ErrFailed) {
			t.Errorf("Run returns %v, want the error of the storage", m.err)
		}
	})
}
