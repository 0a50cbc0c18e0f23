package external

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	// The go command does not see what the tests below compile. With this import it repeats them after a
	// change to the store, and has downloaded the libraries before.
	_ "github.com/dialkv/dialkv/client/clienttest"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/teaching/exercise"
)

// exercises is the folder of package exercise. Its testdata has the programs.
const exercises = "internal/teaching/exercise"

// variant is a program for an exercise: the naive one, or a file of testdata.
type variant struct {
	exercise, program string
	// failures has tests that the program must fail, each with a part of the message. If it is nil, the
	// program must pass all tests.
	failures map[string]string
}

var variants = []variant{
	{"seats", "solution", nil},
	{"seats", "naive", map[string]string{"TestOfficePauses": "was sold twice"}},
	{"seats", "counter", map[string]string{"TestCallFails": "ErrSoldOut, but nobody was given seat 1"}},
	{"seats", "lookfirst", map[string]string{"TestOfficePauses": "rule 2: order A got two seats"}},
	{"seats", "undo", map[string]string{"TestCallFails": "choice  fault: response lost"}},
	{"seats", "readback", map[string]string{"TestRequestArrivesLate": "rule 2: order A got two seats"}},
	{"seats", "mutex", map[string]string{"TestOfficePauses": "keeps state in the global variable mu"}},

	{"cart", "solution", nil},
	{"cart", "naive", map[string]string{"TestLongCut": "rule 3: tea is in the cart, although it was removed"}},
	{"cart", "tombstones", map[string]string{"TestWithoutFaults": "tea is lost"}},
	{"cart", "deletefirst", map[string]string{"TestShopPauses": "tea is lost"}},
	{"cart", "clock", map[string]string{"TestLongCut": "tea is lost"}},
	{"cart", "firstsibling", map[string]string{"TestLongCut": "tea is lost"}},

	{"job", "solution", nil},
	{"job", "naive", map[string]string{"TestWorkerPauses": "rule 3: worker1 has stored a result after worker3"}},
	{"job", "askfirst", map[string]string{"TestWorkerPauses": "rule 3: worker1 has stored a result after worker3"}},
	{"job", "firstput", map[string]string{"TestWorkerPauses": "choice  worker1 is: the first leader"}},
	{"job", "once", map[string]string{"TestNodeIsCutOff": "rule 4: Run of worker1 has returned"}},
}

// otherSolutions are correct programs of other designs.
var otherSolutions = []variant{{"seats", "lock", nil}, {"cart", "tags", nil}, {"job", "revision", nil}}

// quickTests matches the tests that the solutions must pass in each run. A long run has all tests.
const quickTests = "Test(WithoutFaults|SeveralCallsFail|RequestArrivesLate|LongCut|ShopPauses|ItemsPauses|WorkerPauses|NodeIsCutOff)"

func (v variant) String() string { return v.exercise + "_" + v.program }

// write writes the module of the exercise with the program of the variant, and returns its folder.
func (v variant) write(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "my exercise")
	e, err := exercise.Find(v.exercise)
	must(t, err)
	must(t, e.Write(dir, root))
	if v.program != "naive" {
		program := read(t, filepath.Join(root, exercises, "testdata", v.exercise, v.program+".go"))
		must(t, os.WriteFile(filepath.Join(dir, e.Program()), []byte(program), 0o600))
	}
	return dir
}

// evidence matches a marked line of a story.
var evidence = regexp.MustCompile(`(?m)^\s*> +\d+\.\d+ s `)

func TestOnlySolutionsPass(t *testing.T) {
	linktest.Bulk(t)
	variants, solutionTests := variants, quickTests
	if linktest.IsLong() {
		variants, solutionTests = slices.Concat(variants, otherSolutions), ".*"
	}
	binary := buildVariants(t, variants)
	run := func(t *testing.T, v variant, test string) (string, error) {
		pattern := fmt.Sprintf("^Test$/^%s$/^%s$", v, test)
		cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.run", pattern)
		if deadline, ok := t.Deadline(); ok { // a program that hangs must print its stacks before this test times out
			cmd.Args = append(cmd.Args, fmt.Sprint("-test.timeout=", time.Until(deadline)/10*9))
		}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, v := range variants {
		t.Run(v.String(), func(t *testing.T) {
			t.Parallel()
			if v.failures == nil {
				if out, err := run(t, v, solutionTests); err != nil || !strings.Contains(out, "TestWithoutFaults") {
					t.Errorf("%v\n%s", err, out)
				}
			}
			for test, want := range v.failures {
				out, err := run(t, v, test)
				explained := strings.Contains(out, want) && (evidence.MatchString(out) || v.program == "mutex")
				if err == nil || !explained || strings.Contains(out, "panic:") {
					t.Errorf("%s must fail with %q and marked lines: %v\n%s", test, want, err, out)
				}
			}
		})
	}
}

var testFunc = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// buildVariants returns one test binary with the subtests Test/VARIANT/TEST, because linking takes longer than
// the tests. An overlay makes each variant a package of the root module, which lets it use the build cache. Its
// test files become ordinary files, so that they can be imported, and its program moves to a folder below them.
func buildVariants(t *testing.T, variants []variant) string {
	base, err := filepath.Abs(filepath.Join(root, exercises))
	must(t, err)
	overlay := map[string]string{}
	var imports, calls string
	for _, v := range variants {
		files, err := filepath.Glob(filepath.Join(v.write(t), "*.go"))
		must(t, err)
		path, program := "github.com/dialkv/dialkv/"+exercises+"/variants/"+v.String(), v.exercise+".go"
		imports += fmt.Sprintf("import %s %q\n", v, path)
		calls += fmt.Sprintf("t.Run(%q, func(t *testing.T) {\n", v)
		moved := strings.NewReplacer(
			fmt.Sprintf("exercise %q", v.exercise), fmt.Sprintf("exercise %q", path+"/program"),
			"//go:embed "+program, "//go:embed program/"+program)
		for _, file := range files {
			name := strings.Replace(filepath.Base(file), "_test.go", "_tests.go", 1)
			if name == program {
				name = filepath.Join("program", name)
			}
			overlay[filepath.Join(base, "variants", v.String(), name)] = file
			text := moved.Replace(read(t, file))
			must(t, os.WriteFile(file, []byte(text), 0o600))
			for _, m := range testFunc.FindAllStringSubmatch(text, -1) {
				calls += fmt.Sprintf("t.Run(%q, %s.%[1]s)\n", m[1], v)
			}
		}
		calls += "})\n"
	}
	dir := t.TempDir()
	main, binary := filepath.Join(dir, "all_test.go"), filepath.Join(dir, "variants.exe")
	text := "package variants\nimport \"testing\"\n" + imports + "func Test(t *testing.T) {\n" + calls + "}\n"
	must(t, os.WriteFile(main, []byte(text), 0o600))
	overlay[filepath.Join(base, "variants", "all_test.go")] = main
	config, err := json.Marshal(map[string]any{"Replace": overlay})
	must(t, err)
	configFile := filepath.Join(dir, "overlay.json")
	must(t, os.WriteFile(configFile, config, 0o600))
	out, err := goOffline(t, base, "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", configFile, "-o", binary,
		"./variants")
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return binary
}

// go list fails if go.mod or go.sum lacks something, or if a file imports an internal package.
func TestModulesResolveOffline(t *testing.T) {
	for _, name := range exercise.Names() {
		if out, err := goOffline(t, variant{name, "naive", nil}.write(t), "list", "-deps", "-test"); err != nil {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

// This test is long because a module outside the clone may compile dialkv again.
func TestStudentSolvesAModule(t *testing.T) {
	linktest.Long(t)
	for _, name := range exercise.Names() {
		out, err := goOffline(t, variant{name, "naive", nil}.write(t), "test")
		if err == nil || !evidence.MatchString(out) || strings.Contains(out, "FAIL: TestWithoutFaults") {
			t.Errorf("the naive program of %s must fail, but only with faults: %v\n%s", name, err, out)
		}
		if out, err := goOffline(t, variant{name, "solution", nil}.write(t), "test"); err != nil {
			t.Errorf("the solution of %s: %v\n%s", name, err, out)
		}
	}
}

// goOffline runs the go command in dir without a module proxy, and returns its output.
func goOffline(t *testing.T, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOPROXY=off", "GOWORK=off")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}
