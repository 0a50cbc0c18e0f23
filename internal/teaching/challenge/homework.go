package challenge

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// LatestVersion is the latest version of the rules of a homework. The file of a homework names its version, so
// that work which was handed in keeps its variants and its grades.
//
// In version 2, each challenge without a story has a limit on its actions, more built-in challenges have
// variants, and all forms of a name select the same variant.
const LatestVersion = 2

// Homework is a list of challenges that a teacher sets for marks.
type Homework struct {
	// Name takes part in the selection of variants. If it is empty, the challenges are for practice: they
	// are the same for everybody.
	Name       string
	Version    int // from 1 to LatestVersion
	Challenges []*Challenge
	Files      []string `json:"-"` // from which it was read
}

// homeworkFile is the YAML of a homework.
type homeworkFile struct {
	Name       string   `yaml:"name"`
	Version    int      `yaml:"version"`
	Challenges []string `yaml:"challenges"` // names of built-in challenges, and files
}

// LoadHomework reads the file of a homework. It returns the errors of ParseHomework.
func LoadHomework(file string) (Homework, error) {
	f, err := os.Open(file)
	if err != nil {
		return Homework{}, &store.Error{Code: store.Invalid, Msg: "the homework cannot be read", Cause: err}
	}
	defer f.Close()
	return ParseHomework(file, f)
}

// ParseHomework reads a homework in YAML, and the files of challenges that it names, relative to its own
// file. If one of them is not valid, the error is Invalid and names the file and the line of each mistake.
func ParseHomework(file string, r io.Reader) (Homework, error) {
	f := homeworkFile{Version: 1}
	v, err := decode(file, r, &f)
	if err != nil {
		return Homework{}, err
	}
	builtins, err := Builtin()
	if err != nil {
		return Homework{}, err
	}
	v.report(contract.CheckName("homework", f.Name), "name")
	v.report(between("challenges", len(f.Challenges), 1, maxAttempts, "challenges"), "challenges")
	if f.Version < 1 || f.Version > LatestVersion {
		v.report(invalid("version is %d; this dialkv knows the versions 1 to %d", f.Version, LatestVersion), "version")
		return Homework{}, v.err()
	}
	h := Homework{Name: f.Name, Version: f.Version, Files: []string{file}}
	for i, entry := range f.Challenges[:min(len(f.Challenges), maxAttempts)] {
		v.report(h.add(entry, filepath.Dir(file), builtins), "challenges", i)
	}
	if err := v.err(); err != nil {
		return Homework{}, err
	}
	return h, nil
}

// add appends a built-in challenge, or that of a file. An entry with a dot or a slash is a file.
func (h *Homework) add(entry, dir string, builtins []*Challenge) error {
	c, err := Find(builtins, entry)
	if strings.ContainsAny(entry, `./\`) {
		if !filepath.IsAbs(entry) {
			entry = filepath.Join(dir, entry)
		}
		h.Files = append(h.Files, entry)
		c, err = parseFile(entry)
	} else if err != nil {
		return oneOf("a built-in challenge", entry, Names(builtins))
	} else if h.Version == 1 && len(c.Story) == 0 {
		c = c.with(Variant{}) // a copy without variants
		c.MaxActions = 0
	}
	if err != nil {
		return err
	}
	if h.Version > 1 && c.HasNoLimit() {
		return invalid("the challenge %s needs max_actions, the number of actions in its shortest solution", c.Name)
	}
	if _, err := Find(h.Challenges, c.Name); err == nil {
		return invalid("the homework has the challenge %s twice", c.Name)
	}
	h.Challenges = append(h.Challenges, c)
	return nil
}

// Kind is the kind of a YAML file.
type Kind string

// The kinds.
const (
	ChallengeFile Kind = "challenge"
	HomeworkFile  Kind = "homework"
	OtherFile     Kind = ""
)

// KindOf tells the kind of a file by its top-level fields. The file need not be valid.
func KindOf(r io.Reader) Kind {
	var doc yaml.Node
	data, err := readText(r)
	if err != nil || yaml.Unmarshal(data, &doc) != nil || len(doc.Content) == 0 {
		return OtherFile
	}
	has := func(field string) bool { return lookUp(doc.Content[0], field) != doc.Content[0] }
	switch {
	case has("method"): // an experiment
		return OtherFile
	case has("task") || has("goal"):
		return ChallengeFile
	case has("challenges"):
		return HomeworkFile
	}
	return OtherFile
}
