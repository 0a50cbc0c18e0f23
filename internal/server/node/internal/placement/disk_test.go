package placement

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestDiskIsSlowOnlyIfItStaysFarSlowerThanMost(t *testing.T) {
	const ms = time.Millisecond
	type syncs = []time.Duration
	for name, tt := range map[string]struct {
		own   syncs // one in each period; 0 is none
		peers syncs
		slow  bool
	}{
		"stays slow":       {syncs{100, 100, 100, 100, 100}, syncs{ms, 25 * ms}, true},
		"few writes":       {syncs{100, 0, 100, 0, 100}, syncs{ms, ms}, true},
		"briefly slow":     {syncs{100, 100, 100, 100, 1, 100, 100}, syncs{ms, ms}, false},
		"two slow syncs":   {syncs{900, 0, 0, 0, 0, 900}, syncs{ms, ms}, false},
		"fast enough":      {syncs{24, 24, 24, 24, 24}, syncs{ms, ms}, false},
		"one spike":        {syncs{30, 30, 30, 30, 900}, syncs{20 * ms, 20 * ms}, false},
		"no fast majority": {syncs{100, 100, 100, 100, 100}, syncs{26 * ms, ms}, false},
		"no peer responds": {syncs{100, 100, 100, 100, 100}, nil, false},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			var c Controller
			count, total := int64(0), time.Duration(0)
			for _, took := range tt.own {
				time.Sleep(steerPeriod)
				count, total = count+int64(min(took, 1)), total+took*ms
				if own, suspect := c.disk.sample(count, total); suspect {
					c.disk.compare(own, tt.peers)
				}
			}
			if _, slow := c.Disk(); slow != tt.slow {
				t.Errorf("%s: slow is %v", name, slow)
			}
		})
	}
}
