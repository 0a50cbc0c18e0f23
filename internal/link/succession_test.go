package link

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The model has one node with two directories, the original and a copy, and two peers. The peers decide by the rules
// of succession.go. The checks use what the directories really contain, and never compare dates.

// content is a set of the dates and writes of a sequence, with one bit for each.
type content uint32

func (c content) has(o content) bool { return c&o == o }

const modelDepth = 8

// modelDir is a directory and the process on it.
type modelDir struct {
	content         content // 0 if the directory does not exist
	date            uint64
	gaps            [modelDepth + 1]Gap
	starts          int
	rejection       Rejection
	run             content // the start of its last process
	running, paused bool
	cut             [2]bool // by peer
}

func (d modelDir) presence() presence {
	last := d.gaps[d.starts-1]
	return presence{Incarnation: Incarnation{last.Before, uint64(d.run)}, history: history{last.After, d.gaps[:d.starts]}}
}

type modelPeer struct {
	last     Run
	dated    content // what the incumbent's directory had at its last date
	acked    content // the writes that it has counted
	replaced content // the starts of former incumbents
}

type model struct {
	dirs   [2]modelDir
	peers  [2]modelPeer
	now    uint64  // counts dates and writes
	copied content // the start of the process whose directory was copied
	missed content // the writes of that process after the copy
	split  bool    // there has been a partition
}

// trial applies one event to a model.
type trial struct {
	model
	decide    func(Run, presence, bool) verdict
	clock     uint64 // of the copy's machine; the original's is modelClock
	violation string
}

const modelClock = 10000

var modelPeers = map[string]Run{"0": {}, "1": {}}

func (m *trial) require(ok bool, violation string) {
	if !ok && m.violation == "" {
		m.violation = violation
	}
}

func (m *trial) add(d int) content {
	m.now++
	m.dirs[d].content |= 1 << m.now
	return 1 << m.now
}

func (m *trial) nextDate(d int) uint64 {
	return max(m.dirs[d].date+1, [2]uint64{modelClock, m.clock}[d]+100*m.now)
}

// contact lets each reachable peer decide about a process, and calls accepted unless the peer expels it.
func (m *trial) contact(d int, who presence, accepted func(*modelPeer, verdict)) {
	dir, other := &m.dirs[d], &m.dirs[1-d]
	for i := range m.peers {
		if dir.cut[i] || !dir.running {
			continue
		}
		p := &m.peers[i]
		responds := other.running && !other.paused && !other.cut[i] && uint64(other.run) == p.last.Run
		switch v := m.decide(p.last, who, responds); v {
		case stale:
			m.require(!dir.content.has(p.dated), "a healthy directory is rejected")
			dir.running, dir.rejection = false, Rejection{p.last.Written, "01"[i : i+1]}
		case duplicate:
			m.require(responds, "the only process is a duplicate")
			dir.running = !dir.cut[1-i] && m.peers[1-i].last.Run == who.Run
			m.date(1 - d)
		case incumbent, successor:
			m.require(!responds, "a running incumbent is replaced")
			m.require(!p.replaced.has(content(who.Run)), "a predecessor is accepted")
			m.require(dir.content.has(p.dated), "a stale directory is accepted")
			m.require(dir.content.has(p.acked&^m.missed), "an acknowledged write is lost")
			accepted(p, v)
		}
	}
}

// connect makes the peers admit a process, and count a write unless that is 0.
func (m *trial) connect(d int, write content) {
	dir := m.dirs[d]
	m.contact(d, dir.presence(), func(p *modelPeer, v verdict) {
		m.require(dir.rejection.Lacks == 0, "a rejected directory votes")
		if v == successor {
			p.replaced |= content(p.last.Run)
			p.last, p.dated = dir.presence().asRun(), dir.content&(2*dir.run-1)
		}
		p.acked |= write
	})
}

func (m *trial) start(d int) {
	dir := &m.dirs[d]
	if dir.rejection.Lacks != 0 {
		for _, name := range dir.rejection.Witnesses(modelPeers) {
			if dir.cut[name[0]-'0'] {
				return
			}
		}
	}
	next := *dir
	next.gaps[next.starts], next.run = Gap{dir.date, m.nextDate(d)}, 2<<m.now
	next.starts++
	asking := next.presence()
	asking.Start, dir.running = 0, true
	if m.contact(d, asking, func(*modelPeer, verdict) {}); dir.running {
		next.date, next.running = m.nextDate(d), true
		*dir = next
		m.add(d)
		m.connect(d, 0)
	}
}

func (m *trial) date(d int) {
	dir := &m.dirs[d]
	if m.contact(d, dir.presence(), func(*modelPeer, verdict) {}); !dir.running {
		return
	}
	dir.date = m.nextDate(d)
	m.add(d)
	m.contact(d, dir.presence(), func(p *modelPeer, v verdict) {
		if v == incumbent {
			p.last.Written, p.dated = dir.date, dir.content
		}
	})
}

var modelEvents = []string{"copy", "start", "pause", "resume", "stop", "kill", "write", "date", "partition0", "partition1"}

// apply returns false if the event cannot happen. A second partition from the same peer heals the first.
func (m *trial) apply(event string, d int) bool {
	dir := &m.dirs[d]
	switch {
	case event == "copy" && dir.content == 0:
		*dir, m.copied = m.dirs[0], m.dirs[0].run
		dir.running, dir.paused, dir.cut = false, false, [2]bool{}
	case dir.content == 0:
		return false
	case strings.HasPrefix(event, "partition"):
		i := event[len(event)-1] - '0'
		dir.cut[i], m.split = !dir.cut[i], true
	case event == "start" && !dir.running:
		m.start(d)
	case event == "kill" && dir.running:
		dir.running, dir.paused = false, false
	case event == "resume" && dir.paused:
		dir.paused = false
	case !dir.running || dir.paused:
		return false
	case event == "pause":
		dir.paused = true
	case event == "date", event == "stop":
		m.date(d)
		dir.running = dir.running && event == "date"
	case event == "write":
		write := m.add(d)
		if dir.run == m.copied {
			m.missed |= write
		}
		m.connect(d, write)
	default:
		return false
	}
	m.require(m.split || m.dirs[0].rejection.Lacks == 0 || m.dirs[1].content != 0 && m.dirs[1].rejection.Lacks == 0, "all directories are rejected")
	return true
}

// enumerate tries all sequences of up to depth events, and returns their number and a shortest example of each violation.
// Sequences that lead to the same state continue as one.
func enumerate(decide func(Run, presence, bool) verdict, clock uint64, depth int) (sequences int, violations map[string]string) {
	type paths struct {
		count   int
		example string
	}
	m := &trial{decide: decide, clock: clock}
	m.start(0)
	states, violations := map[model]paths{m.model: {count: 1}}, map[string]string{}
	for left := depth; left > 0; left-- {
		next := map[model]paths{}
		for state, p := range states {
			for i := range 2 * len(modelEvents) {
				m.model, m.violation = state, ""
				if !m.apply(modelEvents[i/2], i%2) {
					continue
				}
				sequences += p.count
				example := func() string { return fmt.Sprintf("%s %s(%c)", p.example, modelEvents[i/2], "AB"[i%2]) }
				if m.violation != "" && violations[m.violation] == "" {
					violations[m.violation] = example()
				}
				if m.violation == "" && left > 1 {
					next[m.model] = paths{next[m.model].count + p.count, example()}
				}
			}
		}
		states = next
	}
	return sequences, violations
}

func TestSuccessionInAllShortSequences(t *testing.T) {
	linktest.Large(t)
	for name, clock := range map[string]uint64{"behind": 0, "right": modelClock, "ahead": 2 * modelClock} {
		depth := modelDepth
		if clock != modelClock {
			depth-- // each further event takes several times as long
		}
		sequences, violations := enumerate(Run.decide, clock, depth)
		t.Logf("the copy's clock is %s: %d sequences", name, sequences)
		for violation, example := range violations {
			t.Errorf("%s after%s", violation, example)
		}
	}
}

func TestEnumerationFindsWrongRules(t *testing.T) {
	for want, decide := range map[string]func(Run, presence, bool) verdict{
		"a predecessor is accepted": func(r Run, who presence, responds bool) verdict {
			if who.Start != 0 && who.Start <= r.Follows {
				return successor
			}
			return r.decide(who, responds)
		},
		"a stale directory is accepted": func(r Run, who presence, responds bool) verdict {
			r.Written = r.Start
			return r.decide(who, responds)
		},
		"a healthy directory is rejected": func(r Run, who presence, responds bool) verdict {
			r.Written++
			return r.decide(who, responds)
		},
		"a running incumbent is replaced": func(r Run, who presence, _ bool) verdict { return r.decide(who, false) },
	} {
		if _, violations := enumerate(decide, modelClock, 6); violations[want] == "" {
			t.Errorf("found %q, want %q", violations, want)
		}
	}
}
