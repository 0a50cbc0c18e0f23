package health

import "time"

// provenFor is how long a large ping counts as evidence. It is below the grace period for a wrong MTU in
// docs/guarantees.md, so a later write relies on no ping from before the fault.
const provenFor = 10 * time.Second

// largePackets is what a client knows of whether its link to a node carries large packets. Small requests pass a link
// with a wrong MTU, so only a large ping is evidence.
type largePackets struct {
	// provenAt is the start of the last large ping that has passed.
	provenAt time.Time
	// doubted is set from the failure of a large write or ping until a large ping passes. The next one is due at retryAt.
	doubted           bool
	failedAt, retryAt time.Time
}

func (l *largePackets) doubt(now time.Time) {
	*l = largePackets{doubted: true, failedAt: now, retryAt: now.Add(SuspectFor)}
}

// LargeEvidence is the state of a link to a node with respect to large packets.
type LargeEvidence struct {
	Proven   bool      // a large ping has passed recently
	Doubted  bool      // a large write or ping has failed, and no large ping has passed since
	FailedAt time.Time // of the last such failure
}

// LargeEvidence returns whether large packets reach the node and come back.
func (n *Node) LargeEvidence() LargeEvidence {
	n.mu.Lock()
	defer n.unlock()
	return LargeEvidence{within(provenFor, n.large.provenAt, time.Now()), n.large.doubted, n.large.failedAt}
}

// ClaimLargePing reports whether the caller must send a large ping to a doubted node now.
func (n *Node) ClaimLargePing() bool {
	n.mu.Lock()
	defer n.unlock()
	now := time.Now()
	due := n.large.doubted && !now.Before(n.large.retryAt)
	if due {
		n.large.retryAt = now.Add(SuspectFor)
	}
	return due
}

// NoteLargePing records the result of a large ping.
func (n *Node) NoteLargePing(began time.Time, passed bool) {
	n.mu.Lock()
	defer n.unlock()
	if !passed {
		n.large.doubt(time.Now())
		return
	}
	n.large = largePackets{provenAt: began}
	n.noteResponse(began, time.Now())
}
