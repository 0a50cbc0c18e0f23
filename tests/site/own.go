package site

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// notInName matches the characters of a file name that the name of its page does not keep.
var notInName = regexp.MustCompile(`[^\pL\pN_]+`)

// ReadLessons reads a teacher's lessons, without recording them. Each is named after its file. It returns an error
// if a file is not a valid lesson, or if another lesson has its name.
func ReadLessons(files []string) (own []Lesson, err error) {
	taken := lab.Lessons()
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("site: %w", err)
		}
		e, err := lab.Parse(file, data)
		name := notInName.ReplaceAllString(strings.ToLower(strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))), "-")
		switch {
		case err != nil:
			return nil, err
		case e.Needs == nil:
			return nil, fmt.Errorf("site: %s has no cluster, so its page has nothing to show", file)
		case slices.Contains(taken, name):
			return nil, fmt.Errorf("site: %s: another lesson has the name %s; rename the file", file, name)
		}
		own, taken = append(own, Lesson{Name: name, Experiment: e}), append(taken, name)
	}
	return own, nil
}
