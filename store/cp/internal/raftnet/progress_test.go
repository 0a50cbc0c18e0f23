package raftnet

import (
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

func TestAppendFailsOnlyWithoutProgress(t *testing.T) {
	for name, tt := range map[string]struct {
		rule           link.Rule
		disk           time.Duration
		fails, shrinks bool
	}{
		"narrow link":        {rule: link.Rule{Bandwidth: 2000}, shrinks: true},
		"slow disk":          {disk: 8 * time.Second},
		"large packets lost": {rule: link.Rule{MTU: 1400}, fails: true},
		"partition":          {rule: link.Rule{Action: link.Hole}, fails: true},
	} {
		for _, size := range []int{stall.Large / 2, maxAppendBytes / 2} {
			onTwoNodes(t, func(t *testing.T, n *twoNodes) {
				n.share()
				trans := n.open(0, (&fakeFollower{disk: tt.disk}).process)
				tt.rule.From, tt.rule.To = "n1", "n2"
				if err := n.network.Rules().Set([]link.Rule{tt.rule}); err != nil {
					t.Fatal(err)
				}

				began := time.Now()
				err := tryAppend(trans, 1, size)

				if took := time.Since(began); (err != nil) != tt.fails || tt.fails && took > RequestTimeout*11/10 {
					t.Errorf("%s, %d bytes: got %v after %v", name, size, err, took)
				}
				if lag := trans.MaxLag("n2"); size > stall.Large && (lag < maxAppendBytes) != tt.shrinks {
					t.Errorf("%s: the next append may have %d bytes", name, lag)
				}
				n.setLink(2*oneWay, link.Reset)
			})
		}
	}
}

func TestSlownessIsForgotten(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, n *twoNodes) {
		n.share()
		mustAppend(t, n.open(0, func(rpc raft.RPC) (raft.RPCResponse, bool) {
			time.Sleep(600 * time.Millisecond)
			return acknowledge(rpc)
		}), 1, 0)
		for _, want := range []time.Duration{2 * reportPeriod, 0} {
			if sender, receiver := n.muxes["n1"].Slowness("n2"), n.muxes["n2"].Slowness("n1"); sender != want || receiver != want {
				t.Errorf("the sender has %v and the receiver %v, want %v", sender, receiver, want)
			}
			time.Sleep(slownessMemory)
		}
	})
}

func TestHeartbeatCarriesOnlyChanges(t *testing.T) {
	before := []claim{{term: 1}, {term: 2}, {term: 3}}
	changed := []claim{{term: 1}, {term: 2, match: Position{7, 2, 6}}, {term: 3}}
	for _, tt := range []struct {
		claims []claim
		size   int
	}{
		{before, 4},
		{changed, 8 + claimLen},
		{changed[1:], 4 + 2*claimLen},
		{nil, 4},
	} {
		beat := encodeBeat(tt.claims, before)
		got, err := readBeat(bytes.NewReader(beat), slices.Clone(before))
		if err != nil || !slices.Equal(got, tt.claims) || len(beat) != tt.size {
			t.Errorf("%+v arrives in %d bytes as %+v, %v", tt, len(beat), got, err)
		}
	}
	if _, err := readBeat(bytes.NewReader(encodeBeat(changed, before)), nil); err == nil {
		t.Error("a change of an unknown claim is accepted")
	}
}

func TestSilenceExcludesOnlyTheWaitBehindATransfer(t *testing.T) {
	for name, tt := range map[string]struct {
		transfer, after, want time.Duration
		laterBeat             bool
	}{
		"no transfer":          {after: time.Second, want: time.Second},
		"during a transfer":    {transfer: time.Second},
		"after a transfer":     {transfer: time.Second, after: time.Second, want: time.Second - reportPeriod},
		"long transfer":        {transfer: RequestTimeout + time.Second, want: time.Second},
		"no longer the leader": {transfer: time.Second, laterBeat: true, want: time.Second},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a, heard := new(arrivals), time.Now()
			m := &Mux{peers: map[string]peer{"n2": {arrivals: a}}}
			a.beatAt.Store(&heard)
			if tt.transfer > 0 {
				time.Sleep(tt.transfer)
				m.noteTransfer("n2")
			}
			if tt.laterBeat {
				a.beatAt.Store(new(time.Now()))
			}
			time.Sleep(tt.after)

			if got := m.Silence("n2", heard); got != tt.want {
				t.Errorf("%s: got %v, want %v", name, got, tt.want)
			}
		})
	}
}

func TestSnapshotSurvivesThePausesThatItsReceiverAllows(t *testing.T) {
	for pause, fails := range map[time.Duration]bool{maxSilence - time.Second: false, maxSilence + time.Second: true} {
		onTwoNodes(t, func(t *testing.T, n *twoNodes) {
			sender := n.open(0, func(rpc raft.RPC) (raft.RPCResponse, bool) {
				_, err := io.Copy(io.Discard, rpc.Reader)
				return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Success: true}, Error: err}, true
			})
			setLink := func(action link.Action) {
				if err := n.network.Rules().Set([]link.Rule{{From: "n1", To: "n2", Bandwidth: 32_000, Action: action}}); err != nil {
					t.Error(err)
				}
			}
			setLink(link.Pass)
			time.AfterFunc(5*time.Second, func() { setLink(link.Hole) })
			time.AfterFunc(5*time.Second+pause, func() { setLink(link.Pass) })

			data := make([]byte, 1<<20)
			args := &raft.InstallSnapshotRequest{Term: 1, Size: int64(len(data))}
			_, err := sender.sendSnapshot("n2", "n2", args, new(raft.InstallSnapshotResponse), bytes.NewReader(data))

			if (err != nil) != fails {
				t.Errorf("a pause of %v: got %v", pause, err)
			}
			<-time.After(pause)
			n.setLink(2*oneWay, link.Reset)
		})
	}
}
