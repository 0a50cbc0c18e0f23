package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// ErrCorrupt means that stored data is missing or has changed.
var ErrCorrupt = errors.New("engine: corrupt")

// DamageAdvice is the advice for a node that has lost data. The node cannot know what the others have.
const DamageAdvice = "keep this directory, which may have the only copy of some writes. If the file was moved or changed by mistake, " +
	"put it back and start again. Otherwise kvctl doctor, with the other nodes as seeds, says whether they have the data and how to " +
	"replace this node; without other nodes, restore a backup into a new cluster"

// fileError is an ErrCorrupt with the path of the file and a description of the problem.
type fileError struct{ path, problem string }

func (e fileError) Error() string { return e.path + " " + e.problem }
func (e fileError) Unwrap() error { return ErrCorrupt }

// Damaged returns an ErrCorrupt for a file. format describes the problem, such as "is missing".
func Damaged(path, format string, args ...any) error {
	return fileError{path, fmt.Sprintf(format, args...)}
}

// Refusal returns the error with which a node ends because its directory has lost data. cause names the file.
func Refusal(dir string, cause error) *store.Error {
	if file, ok := errors.AsType[fileError](cause); ok {
		cause = file
	}
	return &store.Error{Code: store.Corrupt, Cause: cause, Msg: "the data directory " + dir + " does not read as it was written", Try: DamageAdvice}
}

// damagedSums returns the error for a damaged file of checksums.
func damagedSums(path string) error {
	return Damaged(path, "is damaged; it holds only checksums, and may be deleted if no other file was harmed")
}

// blame converts the error of reading a file to an ErrCorrupt that names the file. It returns errors of the
// operating system unchanged, except for a missing file, because the next attempt may succeed.
func blame(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return Damaged(path, "is missing")
	case errors.Is(err, ErrCorrupt), errors.Is(err, fs.ErrPermission), errors.As(err, new(syscall.Errno)):
		return err
	}
	return Damaged(path, "is damaged: %v", err)
}

// reportCorruption fails the engine because Pebble has read a damaged block. Pebble collects the statistics of a
// damaged table again and again until it is closed, so it is slowed down after many reports. It holds no lock here.
func (e *Engine) reportCorruption(info pebble.DataCorruptionInfo) {
	const many = 100
	count := e.corruptions.Add(1)
	e.failed(Damaged(info.Path, "is damaged: %v", info.Details))
	if count > many {
		_ = sleep.For(e.ctx, again) // Close ends the pause
	}
}

// fileNumber finds the number of a table or a blob file in an error of Pebble.
var fileNumber = regexp.MustCompile(`\bfile (\d+)`)

// locate counts a corruption error of Pebble, and returns it as an ErrCorrupt, with the path of the file if that can be found.
func (e *Engine) locate(err error) error {
	e.corruptions.Add(1)
	if number := fileNumber.FindStringSubmatch(err.Error()); number != nil {
		for _, suffix := range []string{".sst", blobSuffix} {
			path := e.Path(database, number[1]+suffix)
			if _, missing := e.cfg.FS.Stat(path); missing == nil {
				return Damaged(path, "is damaged: %v", err)
			}
		}
	}
	return fmt.Errorf("%w: %w", ErrCorrupt, err)
}
