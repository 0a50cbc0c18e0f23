package doctor

import (
	"fmt"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/text/format"
)

// noDisk is the free share of a disk below which there is a fault.
const noDisk = 0.03

// diskSpace adds the findings about the free space of a node.
func (d *Diagnosis) diskSpace(n clusterstate.Node) {
	say := func(severity, what string, try advice.Advice) {
		d.add(Finding{Severity: severity, Node: n.ID, What: what, stage: ofHardware, remedy: try})
	}
	disk := n.Status.GetDisk()
	size, free := float64(disk.GetSize()), float64(disk.GetFree())
	if size == 0 {
		return
	}
	left := fmt.Sprintf("the disk of %s has %.1f %% left", n.ID, 100*free/size)
	try := advice.Format("%v, or replace the node: %v", advice.Room(n.ID), advice.AddNode().Before(advice.Remove(n.ID)))
	switch {
	case free/size < noDisk:
		say(Fault, left+": a node whose disk is full stops", try)
	case disk.GetFree() < disk.GetReserve():
		say(Warning, fmt.Sprintf("the disk of %s has %s left, and the node may need %s for its logs and compactions",
			n.ID, format.Bytes(disk.GetFree()), format.Bytes(disk.GetReserve())), try)
	case free/size < clusterstate.LittleDisk:
		say(Warning, left, try)
	}
	if stopped := len(disk.GetStoppedCopies()); stopped > 0 {
		say(Warning, fmt.Sprintf("%s has stopped copying %s for lack of disk space", n.ID, format.Count(stopped, "group")),
			advice.Format("%v, or wait until the moves are called off", advice.Room(n.ID)))
	}
}

// shortages adds a finding for the replicas that wait for space on a node. b may be nil.
func (d *Diagnosis) shortages(b *kvpb.Balancing) {
	for _, s := range b.GetShortages() {
		f := Finding{Severity: Warning, Node: s.GetNode(), Keyspace: s.GetKeyspace()}
		lack := fmt.Sprintf("%s has too little disk space for %s", s.GetNode(), format.Count(int(s.GetReplicas()), "replica"))
		otherwise := advice.Format("add a node: %v", advice.AddNode())
		switch {
		case s.GetLeaving() != "":
			f.What = fmt.Sprintf("the removal of %s waits for space: %s", s.GetLeaving(), lack)
		case s.GetKeyspace() != "":
			f.What = fmt.Sprintf("%s lacks replicas, which wait for space: %s", s.GetKeyspace(), lack)
		default:
			f.What = "balancing waits for space: " + lack
			otherwise = advice.Text("leave it so: the other nodes keep these replicas")
		}
		d.add(f.with(advice.Format("%v, at least %s, or %v", advice.Room(s.GetNode()), format.Bytes(s.GetBytes()), otherwise)))
	}
}
