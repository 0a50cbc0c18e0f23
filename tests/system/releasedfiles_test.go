//go:build unix

package system

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// releasedData has a keyspace of each kind: the flags that create it, and the commands that fill it.
var releasedData = map[string]struct {
	flags  string
	writes []string
}{
	"orders": {"--mode cp --groups 2", []string{"put orders/1 paid", "put orders/2 open --ttl 1h", "incr orders/n"}},
	"carts":  {"--mode ap", []string{"put carts/1 tea", "put carts/2 milk --ttl 1h"}},
	"drafts": {"--mode ap --conflict siblings", []string{"put drafts/1 first", "put drafts/1 second --blind"}},
	"visits": {"--mode ap --conflict counter", []string{"incr visits/home"}},
	"tags":   {"--mode ap --conflict set", []string{"set add tags/1 blue"}},
	"people": {"--mode ap --conflict map", []string{"map put people/ada town London"}},
}

// remainingTime is the only part of an export that differs for equal data.
var remainingTime = regexp.MustCompile(`("ttl\w*": ?)[^,}]+`)

// A new cluster gets the data and the users of a release from its backup, and the data from its exports.
func TestReleasedBackupAndExportsAreRestored(t *testing.T) {
	withReleasesSince(t, thirdRelease, restoreReleasedFiles)
}

func restoreReleasedFiles(t *testing.T, released string) {
	start := func(program string) func(command string, files ...string) string {
		home := t.TempDir()
		t.Cleanup(func() { stopClusters(t, home) })
		output(t, home, program, "cluster", "start", "-n", "1", "--dir", filepath.Join(home, "data"), "--timeout", "3m")
		return func(command string, files ...string) string {
			t.Helper()
			return string(output(t, home, program, append(strings.Fields(command), files...)...))
		}
	}
	before, now, dir := start(released), start(kvctl(t)), t.TempDir()
	for name, data := range releasedData {
		before("keyspace create " + name + " " + data.flags)
		for _, write := range data.writes {
			before(write + " --timeout 30s")
		}
		before("export "+name, filepath.Join(dir, name))
	}
	before("role grant clerks orders/eu/ read,write")
	before("user add alice --role clerks")
	backup := filepath.Join(dir, "backup")
	before("backup save", backup)

	checkData := func(source, name, keyspace string) {
		t.Helper()
		saved, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || len(saved) == 0 {
			t.Fatalf("the export of %s has %d bytes: %v", name, len(saved), err)
		}
		got := now("export " + keyspace)
		if remainingTime.ReplaceAllString(got, "$1") != remainingTime.ReplaceAllString(string(saved), "$1") {
			t.Errorf("from the %s, %s has\n%swant\n%s", source, name, got, saved)
		}
	}
	now("backup verify", backup)
	now("backup restore", backup)
	for name, data := range releasedData {
		checkData("backup", name, name)
		now("keyspace create imported-" + name + " " + data.flags)
		now("import imported-"+name, filepath.Join(dir, name))
		checkData("export", name, "imported-"+name)
	}
	for command, want := range map[string]string{"user list": `alice +clerks`, "role list": `clerks +orders/eu/ +read,write`} {
		if got := now(command); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s does not match %q:\n%s", command, want, got)
		}
	}
}

// A teacher's challenge and a student's file with solutions of all challenges get full points from both programs.
func TestReleasedChallengesKeepTheirGrades(t *testing.T) {
	withReleasesSince(t, thirdRelease, func(t *testing.T, released string) {
		checkSolved(t, released, 11, "testdata/released/handed-in.json", "--challenge", "testdata/released/no-quorum.yaml")
	})
}

// A student's file has the codes and the solutions of the variants that the release has selected. The
// second file has needless actions, and a name that is not in Unicode's composed form.
func TestReleasedHomeworkKeepsItsGrades(t *testing.T) {
	withReleasesSince(t, fourthRelease, func(t *testing.T, released string) {
		checkSolved(t, released, 4, "testdata/released/week3.json", "--homework", "testdata/released/week3.yaml")
		checkSolved(t, released, 2, "testdata/released/week3-long.json", "--homework", "testdata/released/week3.yaml")
	})
}

// The first file solves a variant of each built-in challenge. In the second, one solution exceeds the limit on actions.
func TestReleasedHomeworkOfVersion2KeepsItsGrades(t *testing.T) {
	withReleasesSince(t, fifthRelease, func(t *testing.T, released string) {
		checkSolved(t, released, 10, "testdata/released/week4.json", "--homework", "testdata/released/week4.yaml")
		checkSolved(t, released, 1, "testdata/released/week4-long.json", "--homework", "testdata/released/week4.yaml")
	})
}

// checkSolved checks that kvctl lab grade of the release and of this build count so many challenges as solved.
func checkSolved(t *testing.T, released string, challenges int, args ...string) {
	for _, program := range []string{released, kvctl(t)} {
		csv := filepath.Join(t.TempDir(), "grades.csv")
		output(t, t.TempDir(), program, append([]string{"lab", "grade", "--csv", csv}, args...)...)
		if grades, err := os.ReadFile(csv); err != nil || strings.Count(string(grades), ",solved,1,") != challenges {
			t.Errorf("%s: %v\n%s", program, err, grades)
		}
	}
}

// A student keeps an exercise of the release, and updates the clone. A teacher copies that student's program into
// an exercise of this build. In both, the naive program fails and the solution of the release passes.
func TestReleasedExercisesKeepTheirVerdicts(t *testing.T) {
	withReleasesSince(t, fourthRelease, func(t *testing.T, released string) {
		source := strings.TrimSuffix(filepath.Dir(released), "-bin") // where tools/compat has built it from
		for _, name := range []string{"seats", "cart", "job"} {
			solution, err := os.ReadFile(filepath.Join(source, "internal/teaching/exercise/testdata", name, "solution.go"))
			if err != nil {
				t.Fatal(err)
			}
			for _, program := range []string{released, kvctl(t)} {
				dir := t.TempDir()
				output(t, t.TempDir(), program, "lab", "exercise", name, dir, "--source", root)
				fails(t, t.TempDir(), "--- FAIL", "go", "-C", dir, "test")
				if err := os.WriteFile(filepath.Join(dir, name+".go"), solution, 0o600); err != nil {
					t.Fatal(err)
				}
				output(t, t.TempDir(), "go", "-C", dir, "test")
			}
		}
	})
}
