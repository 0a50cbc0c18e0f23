package doctor_test

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestDoctorReportsLackOfSpace(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		disk                *kvpb.DiskSpace
		shortage            *kvpb.SpaceShortage
		severity, says, try string
	}{
		"a full disk": {
			disk:     &kvpb.DiskSpace{Size: 100 * mib, Free: 2 * mib, Reserve: 80 * mib},
			severity: doctor.Fault, says: "the disk of n1 has 2.0 % left", try: "free disk space there",
		},
		"a disk that is half free, but below its reserve": {
			disk:     &kvpb.DiskSpace{Size: 100 * mib, Free: 50 * mib, Reserve: 80 * mib},
			severity: doctor.Warning, says: "has 50.0 MiB left, and the node may need 80.0 MiB", try: "cluster remove n1",
		},
		"a stopped copy": {
			disk:     &kvpb.DiskSpace{Size: 200 * mib, Free: 90 * mib, Reserve: 80 * mib, StoppedCopies: []string{"2/0"}},
			severity: doctor.Warning, says: "n1 has stopped copying 1 group", try: "free disk space there",
		},
		"a removal": {
			shortage: &kvpb.SpaceShortage{Node: "n3", Replicas: 2, Bytes: 5 * mib, Leaving: "n2"},
			severity: doctor.Warning, says: "the removal of n2 waits for space: n3 has too little", try: "at least 5.0 MiB",
		},
		"missing replicas": {
			shortage: &kvpb.SpaceShortage{Node: "n3", Replicas: 2, Bytes: mib, Keyspace: "orders"},
			severity: doctor.Warning, says: "orders lacks replicas", try: "kvctl cluster add",
		},
		"balancing": {
			shortage: &kvpb.SpaceShortage{Node: "n3", Replicas: 2, Bytes: mib},
			severity: doctor.Warning, says: "balancing waits for space: n3 has too little disk space for 2", try: "leave it so",
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := doctortest.Healthy(t)
			e.InProcess, e.Metrics[0] = true, nil
			e.Nodes[0].Status.Disk = c.disk
			if c.shortage != nil {
				e.Nodes[0].Status.Balancing = &kvpb.Balancing{Shortages: []*kvpb.SpaceShortage{c.shortage}}
			}
			found := doctor.Diagnose(e).Findings
			if len(found) != 1 {
				t.Fatalf("%+v, want one finding", found)
			}
			if f := found[0]; f.Severity != c.severity || !strings.Contains(f.What, c.says) || !strings.Contains(f.Try, c.try) {
				t.Errorf("%+v, want %s %q, try %q", f, c.severity, c.says, c.try)
			}
		})
	}
}
