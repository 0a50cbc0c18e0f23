package challenge

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/dialkv/dialkv/store"
)

// Limits of submissions.
const (
	maxFiles    = 2000 // files and folders in the directory that is graded
	maxAttempts = 100  // in a submission
	maxName     = 100  // characters of the name of a student; the rest is dropped
)

// submission is the file that a student hands in. Other fields, such as a verdict, are ignored.
type submission struct {
	Student  string `json:"student"`
	Homework string `json:"homework"` // empty for practice
	Saved    string `json:"saved"`    // the time in RFC 3339; may be absent
	Attempts []struct {
		Challenge string   `json:"challenge"`
		Variant   string   `json:"variant"` // the code of variantFor
		Actions   []Action `json:"actions"`
	} `json:"attempts"`
}

// parseSubmission returns Invalid or TooLarge if r is not a submission.
func parseSubmission(r io.Reader) (s submission, err error) {
	data, err := readText(r)
	if err != nil {
		return s, err
	}
	err = json.Unmarshal(data, &s)
	line := func(offset int64) int { return 1 + bytes.Count(data[:min(offset, int64(len(data)))], []byte("\n")) }
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		if bytes.HasPrefix(data, []byte("PK\x03\x04")) {
			return s, invalid("the file is a zip archive; unpack it first")
		}
		return s, invalid("the file is not JSON: line %d: %v", line(syntax.Offset), syntax)
	}
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return s, invalid("the file was not saved by the challenge page: line %d has an unexpected %s", line(wrong.Offset), wrong.Value)
	}
	switch {
	case err != nil:
		return s, err
	case len(s.Attempts) == 0:
		return s, invalid("the file has no attempts")
	case len(s.Attempts) > maxAttempts:
		return s, invalid("the file has %d attempts; at most %d are allowed", len(s.Attempts), maxAttempts)
	}
	return s, nil
}

// checkHomework returns Invalid unless the submission was saved for a homework, or for practice if that is
// empty. The teacher names the homework, so a student cannot avoid the variants by editing the file.
func (s submission) checkHomework(homework string) error {
	switch {
	case homework == "" && s.Homework != "":
		return invalid("the file is for the homework %.64q; grade it with --homework", s.Homework)
	case s.Homework != homework:
		return invalid("the file was not saved for the homework %s", homework)
	case homework != "" && strings.TrimSpace(s.Student) == "":
		return invalid("the file does not name its student")
	}
	return nil
}

// file is a file of a student, or the reason why it cannot be read.
type file struct {
	name string // relative to the directory, with slashes
	submission
	modified time.Time
	err      error
}

// savedAt returns the time that the page has noted in the file, or else the time of its last change.
func (f file) savedAt() time.Time {
	if saved, err := time.Parse(time.RFC3339, f.Saved); err == nil {
		return saved
	}
	return f.modified
}

// readFiles calls visit with each file in a directory and in its folders, in the order of their names. path
// may also be a single file. It leaves out the files that operating systems add, and those for which skip
// returns true.
func readFiles(path string, skip func(path string) bool, visit func(file)) error {
	root, err := filepath.EvalSymlinks(path) // the teacher's own link is followed, unlike those of students
	if err != nil {
		return &store.Error{Code: store.Invalid, Msg: path + " cannot be read", Cause: err, Try: "the directory with the files of the students"}
	}
	seen, found := 0, false
	err = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if seen++; seen > maxFiles {
			return invalid("%s has more than %d files and folders; grade its folders one at a time", root, maxFiles)
		}
		f := file{name: filepath.Base(path), err: err}
		if name, err := filepath.Rel(root, path); err == nil && name != "." {
			f.name = filepath.ToSlash(name)
		}
		switch {
		case err != nil:
		case path != root && addedBySystem(entry.Name()) && entry.IsDir():
			return fs.SkipDir
		case entry.IsDir() || path != root && addedBySystem(entry.Name()) || skip != nil && skip(path):
			return nil
		case !entry.Type().IsRegular():
			f.err = invalid("this is a link, a pipe or a device, and not a file")
		default:
			f.submission, f.err = readSubmission(path)
			if info, err := entry.Info(); err == nil {
				f.modified = info.ModTime()
			}
		}
		found = true
		visit(f)
		return nil
	})
	if err == nil && !found {
		err = invalid("%s has no files", path)
	}
	return err
}

func addedBySystem(name string) bool {
	return strings.HasPrefix(name, ".") || name == "__MACOSX" || name == "Thumbs.db" || name == "desktop.ini"
}

func readSubmission(path string) (submission, error) {
	f, err := os.Open(path)
	if err != nil {
		return submission{}, err
	}
	defer f.Close()
	return parseSubmission(f)
}

// studentID returns the form in which names are compared. It ignores case, repeated spaces, invisible
// characters, the shape of an apostrophe, and the differences that Unicode's normal form NFKC removes.
//
// It selects the variants of a homework, so it must not change.
func studentID(name string) string {
	name = strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Cf, r):
			return -1
		case r == '’':
			return '\''
		}
		return r
	}, name)
	// Some letters, such as ǰ, are composed only in lower case.
	return printable(norm.NFKC.String(strings.ToLower(norm.NFKC.String(name))), maxName)
}

// printable returns at most limit characters of a text from a student, on one line. It replaces the
// characters that could control a terminal or change the direction of the text.
func printable(text string, limit int) string {
	runes := []rune(strings.Join(strings.Fields(text), " "))
	runes = runes[:min(len(runes), limit)]
	for i, r := range runes {
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			runes[i] = unicode.ReplacementChar
		}
	}
	return string(runes)
}
