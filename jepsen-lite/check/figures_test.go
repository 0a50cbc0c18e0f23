package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// linesOfFault returns the lines of a fault. begin and end are seq and milliseconds, and more has further fields of the end.
func linesOfFault(name, detail string, begin, end int, more string) string {
	const format = `{"seq":%d,"t_ns":%d000000,"type":"fault","fault":%q,"phase":%q,"detail":%q%s}` + "\n"
	return fmt.Sprintf(format, begin, begin, name, "begin", detail, "") + fmt.Sprintf(format, end, end, name, "end", detail, more)
}

func withFaults(t *testing.T, mode, script string, faults ...string) *history.History {
	return readText(t, string(checktest.Lines(t, mode, script))+strings.Join(faults, ""))
}

// servedBy describes the first kind of call on each side of a fault.
func servedBy(f Fault) string {
	var sides []string
	for _, s := range f.Sides {
		c := s.Calls[0]
		sides = append(sides, fmt.Sprintf("%s: %d of %d, %d waiting", s.Label(), c.Served, c.Completed, c.Waiting))
	}
	return strings.Join(sides, "; ")
}

func TestSidesOfEachKindOfPartition(t *testing.T) {
	for _, c := range []struct{ fault, detail, want string }{
		{"partition", "n1,n4|n2,n3,n5", "majority n2,n3,n5; minority n1,n4"},
		{"partition", "n1,n2|n3,n4", "half n1,n2; half n3,n4"},
		{"partition", "n1|n2,n3|n4,n5", "minority n2,n3; minority n4,n5; minority n1"},
		{"partition", "n1,n2 alone", "majority n3,n4,n5; minority n1; minority n2"},
		{"partition", "n1 | n2,n3, n1->n2 delay 5ms", "majority n2,n3; minority n1"},
		{"partition", "n1->n2 delay 5ms", ""},
		{"partition", "", ""},
		{"bridge", "n1,n2|n4,n5 around n3", "n3 (reaches n1,n2,n4,n5); n1,n2 (also reach n3); n4,n5 (also reach n3)"},
		{"ring", "n1-n3-n2-n4-n1", "n1 (reaches n3,n4); n2 (reaches n3,n4); n3 (reaches n1,n2); n4 (reaches n1,n2)"},
		{"oneway", "n2,n3,n4,n5->n1", "one way; majority n2,n3,n4,n5; minority n1"},
		{"oneway", "n1|n2", "n3,n4,n5 (also reach n1,n2); n1 (reaches n3,n4,n5); n2 (reaches n3,n4,n5)"},
		{"matrix", "n1<->*; n2->n3,n4,n5", "one way; majority n3,n4,n5; minority n1; minority n2"},
		{"client-cut", "clients|n1,n2", ""},
		{"delay", "every link: delay 30ms", ""},
	} {
		f := figuresOf(withFaults(t, "cp", "a 1-2 put x 1 node=n1"+everywhere, linesOfFault(c.fault, c.detail, 10, 20, ""))).Faults[0]
		var got []string
		if f.OneWay {
			got = append(got, "one way")
		}
		for _, side := range f.Sides {
			got = append(got, side.Label())
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s %s: got %q, want %q", c.fault, c.detail, got, c.want)
		}
	}
}

func TestNoMajorityIsNamedIfTheNodesAreUnknown(t *testing.T) {
	h := withFaults(t, "cp", "a 11-12 put x 1 node=n2", linesOfFault("partition", "n1 alone", 10, 20, ""))
	if got := servedBy(figuresOf(h).Faults[0]); got != "n1: 0 of 0, 0 waiting; n2: 1 of 1, 0 waiting" {
		t.Error(got)
	}
}

// acrossAPartition has calls before, across and after a partition that is in force from line 12 to line 24.
const acrossAPartition = `
	a 1-2 put x 1 node=n1
	a 9-13 put x 2 node=n1
	b 11-12 put x 3 node=n1
	a 14-15 put! x 4 node=n1 code=Unavailable
	a 16-26 put x 5 node=n1
	b 17-18 put x 6 node=n2
	c 19-20 put x 7
	b 23-24 put x 8 node=n3
	b 27-28 put x 9 node=n1
	a 41-44 put x 10 node=n1`

func TestCallsCountOnlyWhileAPartitionIsInForce(t *testing.T) {
	const sides = "majority n2,n3: 2 of 2, 0 waiting; minority n1: 0 of 1, 1 waiting; any node: 1 of 1, 0 waiting"
	for name, c := range map[string]struct {
		recorded string
		from, to time.Duration // in microseconds
		sides    string
	}{
		"lines and times": {`,"since":12,"until":24,"since_ns":12500000,"until_ns":25000000`, 12500, 25000, sides},
		"only lines":      {`,"since":12,"until":24`, 12000, 24000, sides},
		"neither":         {"", 10000, 40000, strings.Replace(sides, "0 of 1, 1 waiting", "3 of 4, 0 waiting", 1)},
		"impossible":      {`,"since":24,"until":12`, 10000, 40000, strings.Replace(sides, "0 of 1, 1 waiting", "3 of 4, 0 waiting", 1)},
	} {
		figures := figuresOf(withFaults(t, "cp", acrossAPartition, linesOfFault("partition", "n1|n2,n3", 10, 40, c.recorded)))
		f := figures.Faults[0]
		if f.From != c.from*time.Microsecond || f.To != c.to*time.Microsecond || servedBy(f) != c.sides {
			t.Errorf("%s: from %v to %v, %s", name, f.From, f.To, servedBy(f))
		}
		if healthy := figures.WithoutFault[0]; healthy.Completed != 2 || healthy.P50 != 1 || healthy.Max != 3 {
			t.Errorf("%s: without a fault: %+v", name, healthy)
		}
	}
}

func TestRoamingClientsHaveRowsOfTheirOwn(t *testing.T) {
	const script = `
		stays 1-2 put x 1 node=n1
		moves 3-4 put x 2 node=n2
		stays 11-12 put x 3 node=n1
		moves 13-14 put! x 4 node=n1 code=SessionUnreachable
		stays 15-16 get x 3 node=n1 level=eventual
		moves 17-18 get x 3 node=n1 level=eventual
		stays 19-20 get x 3 node=n1 level=monotonic`
	for mode, want := range map[string]string{
		"lww": "monotonic reads: 1 of 1; eventual reads: 2 of 2; writes of sticky clients: 1 of 1; writes of roaming clients: 0 of 1",
		"cp":  "monotonic reads: 1 of 1; eventual reads: 2 of 2; writes: 1 of 2", // a cp write does not wait for its session
	} {
		var got []string
		minority := figuresOf(withFaults(t, mode, script, linesOfFault("partition", "n1|n2,n3", 10, 30, ""))).Faults[0].Sides[1]
		for _, c := range minority.Calls {
			got = append(got, fmt.Sprintf("%s: %d of %d", c.Label(), c.Served, c.Completed))
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("%s: got %q, want %q", mode, got, want)
		}
	}
}

func TestRecoveryCountsFromTheBeginningOfTheHeal(t *testing.T) {
	h := withFaults(t, "cp", acrossAPartition, linesOfFault("partition", "n1|n2,n3", 10, 40, `,"since":12,"until":24`))
	if table := availabilityOf(h); !table.Recovered || table.Recovery != 4*time.Millisecond {
		t.Errorf("%t after %v", table.Recovered, table.Recovery)
	}
}

func TestACallBelongsToOnePartition(t *testing.T) {
	h := withFaults(t, "cp", "a 11-12 put! x 1 node=n1\na 21-22 put x 2 node=n1",
		linesOfFault("partition", "n1|n2,n3", 10, 30, ""), linesOfFault("partition", "n3|n1,n2", 20, 31, ""))
	faults := figuresOf(h).Faults
	if got := servedBy(faults[0]); !strings.HasSuffix(got, "minority n1: 0 of 1, 0 waiting") || faults[0].To != 20*time.Millisecond || faults[0].Overlaps != nil {
		t.Errorf("the first: %s, %+v", got, faults[0])
	}
	if got := servedBy(faults[1]); !strings.HasPrefix(got, "majority n1,n2: 1 of 1") || len(faults[1].Overlaps) != 1 {
		t.Errorf("the second: %s, %+v", got, faults[1])
	}
}

func TestBlockedLinksAddToAPartition(t *testing.T) {
	h := withFaults(t, "cp", "a 21-22 put! x 1 node=n1"+everywhere,
		linesOfFault("partition", "n1,n2|n3,n4,n5", 10, 30, ""), linesOfFault("partition", "n5 alone", 20, 31, ""))
	const want = "minority n1,n2: 0 of 1, 0 waiting; minority n3,n4: 0 of 0, 0 waiting; minority n5: 0 of 0, 0 waiting"
	if got := servedBy(figuresOf(h).Faults[1]); got != want {
		t.Error(got)
	}
}

func TestFewReplicasAreNoted(t *testing.T) {
	for dumps, want := range map[string]bool{"\nn1 end\nn2 end\nn3 end": true, everywhere: false, "": false} {
		h := withFaults(t, "cp", "a 21-22 put x 1 node=n5"+dumps, linesOfFault("partition", "n1,n2|n3,n4,n5", 10, 20, ""))
		if got := figuresOf(h).FewReplicas; got != want {
			t.Errorf("with the dumps %q: %t", dumps, got)
		}
	}
}

// lateEnd is a partition that is in force from 10 s to 20 s, and whose heal is verified at 30 s.
var lateEnd = linesOfFault("partition", "n1,n2|n3,n4,n5", 10000, 30000, `,"since":10000,"until":20000`)

func TestCallsAfterTheHealExcuseNoSide(t *testing.T) {
	const put, refused = "put x #", "put! x # code=Unavailable"
	for name, c := range map[string]struct {
		calls string
		want  Verdict
	}{
		"refused until the heal":        {askedOf("n1", 11, 20, refused) + askedOf("n1", 20, 30, put), Fail},
		"one call waits for the heal":   {askedOf("n1", 11, 20, refused) + "\nb 19990-20010 put x y node=n1", Fail},
		"refused while links reconnect": {askedOf("n1", 20, 30, refused), Pass},
	} {
		h := withFaults(t, "lww", askedOf("n1", 1, 9, put)+c.calls+askedOf("n1", 31, 32, put)+everywhere, lateEnd)
		if got := runClaim(t, h, "availability"); got.Verdict != c.want {
			t.Errorf("%s: %s: %s", name, got.Verdict, got.Sentence)
		}
	}
}

func TestAReadAfterTheHealTestsNoBound(t *testing.T) {
	for read, want := range map[string]Verdict{"19000-19001": Pass, "25000-25001": Invalid} {
		h := withFaults(t, "lww", "a 11000-11001 put x 1\nb "+read+" get x 1 level=eventual", lateEnd)
		if got := Verify(h, guarantee.Bounded(5*time.Second)); got.Verdict != want {
			t.Errorf("a read at %s: %s: %s", read, got.Verdict, got.Sentence)
		}
	}
}

func TestPorcupineCountsItsKeys(t *testing.T) {
	script := "a 1-2 put fresh 1\na 3-4 get fresh 1\na 5-6 put stale 1\na 7-8 put stale 2\na 9-10 get stale 1"
	for i := range 301 {
		script += fmt.Sprintf("\na %d-%d put large %d", 20+2*i, 21+2*i, i)
	}
	got := runClaim(t, checktest.Script(t, "cp", script), "linearizable").Porcupine
	if got == nil || *got != (Porcupine{Keys: 3, Checked: 3, Refuted: 1}) {
		t.Errorf("%+v", got)
	}
}
