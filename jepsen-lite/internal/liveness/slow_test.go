package liveness

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestSeedsDrawTheSlowFaultsThatTheClusterSupports(t *testing.T) {
	for inMemory, want := range map[bool][]string{
		true:  {"firewall", "mtu", "narrow", "narrow-clients", "slow-disk", "uplink"},
		false: {"narrow", "narrow-clients", "slow-disk"},
	} {
		var drawn []string
		for seed := range uint64(200) {
			rng := rand.New(rand.NewPCG(seed, 0))
			p := drawPlan(rng, fiveNodes[:1+seed%5], false)
			p.drawSlowness(rng, inMemory, maxRealTransfer)
			for _, f := range p.faults {
				if f.links != nil || f.syncs != nil {
					drawn = append(drawn, f.name)
				}
				if d := f.transferTime(p.backlog.bytes()); d > maxRealTransfer {
					t.Errorf("the backlog of seed %d takes %v", seed, d)
				}
			}
		}
		slices.Sort(drawn)
		if drawn = slices.Compact(drawn); !slices.Equal(drawn, want) {
			t.Errorf("drew %v, want %v", drawn, want)
		}
	}
}

func TestAllowanceFollowsTheManual(t *testing.T) {
	const s = time.Second
	p := newPlan(fiveNodes)
	uplink, disks := p.narrow(fiveNodes, 100_000, true), slowDisks(fiveNodes, 200*ms)
	for name, tt := range map[string]struct {
		faults []fault
		want   time.Duration
	}{
		"a cut":                    {[]fault{oneWay(regions, fiveNodes)}, 0},
		"a firewall between nodes": {[]fault{forgetful(fiveNodes, fiveNodes)}, 0},
		"a wrong MTU":              {[]fault{p.wrongMTU("n1")}, 10 * s},
		"an uplink and slow disks": {[]fault{uplink, disks}, 106 * s},
	} {
		if got := allowance(tt.faults, 1_000_000-ordinaryBytes); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}

func TestSeedsOverloadEachBottleneck(t *testing.T) {
	var drawn []string
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := drawPlan(rng, fiveNodes, false)
		if p.drawOverload(rng, true); p.overload != nil {
			drawn = append(drawn, p.overload.bottleneck.name)
		}
	}
	slices.Sort(drawn)
	want := []string{"narrow", "narrow-clients", "slow-disk", "uplink"}
	if drawn = slices.Compact(drawn); !slices.Equal(drawn, want) {
		t.Errorf("drew %v, want %v", drawn, want)
	}
}
