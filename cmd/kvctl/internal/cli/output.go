package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/store"
)

// StandardStream is the file argument that stands for standard input or standard output.
const StandardStream = "-"

// OutputFile is the FILE argument of a command that writes one. An ordinary file appears whole or
// not at all. Standard output, named pipes and devices are streams: they are written to as they are.
type OutputFile struct {
	Binary bool // the content must not be written to a terminal

	ui        *Console
	overwrite bool
	path      string
	stdout    io.Writer // set if path stands for standard output
	special   bool      // path is a named pipe or a device
}

// NewOutputFile returns an OutputFile. A command calls AddFlags when it is built, and Select and
// then Write when it runs.
func (ui *Console) NewOutputFile() *OutputFile { return &OutputFile{ui: ui} }

// AddFlags adds --overwrite to the command.
func (o *OutputFile) AddFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.overwrite, "overwrite", false, "replace an existing file")
}

// Select sets the path, and returns an error if it must not be written. It changes no file. If the
// path stands for standard output, the console prints everything to standard error from now on.
func (o *OutputFile) Select(path string) error {
	o.path = path
	info, err := os.Stat(path)
	switch {
	case path == "":
		return Invalid("the name of the file is empty", "a file name, or - for standard output")
	case path == StandardStream || err == nil && isSameFile(Unchecked(o.ui.Out), info): // such as /dev/stdout
		if err := o.refuseTerminal(o.ui.Out); err != nil {
			return err
		}
		o.stdout, o.ui.Out = o.ui.Out, o.ui.Err
	case err != nil: // Write creates the file, or reports why it cannot
	case info.IsDir():
		return Invalid("%s is a directory", "the name of a file", o)
	case !info.Mode().IsRegular():
		o.special = true
	case !o.overwrite:
		return &store.Error{Code: store.AlreadyExists, Msg: o.String() + " exists already", Try: "another name, or --overwrite"}
	}
	return nil
}

// Path returns the argument of Select.
func (o *OutputFile) Path() string { return o.path }

// String returns the name of the file for messages.
func (o *OutputFile) String() string {
	if o.path == StandardStream {
		return "standard output"
	}
	return fileName(o.path)
}

// Write calls fill to write the content, and returns its error or that of the file. The writer is
// not buffered. For an ordinary file, and only then, it is an *os.File that can also be read and
// truncated. If fill fails or ctx ends, an ordinary file is left as it was, and a stream keeps what
// it has received. Write does not wait for the reader of a stream after ctx has ended.
func (o *OutputFile) Write(ctx context.Context, fill func(io.Writer) error) error {
	if o.stdout != nil || o.special {
		return OrInterrupted(ctx, o.stream(ctx, fill))
	}
	return OrInterrupted(ctx, o.replace(ctx, fill))
}

func (o *OutputFile) replace(ctx context.Context, fill func(io.Writer) error) error {
	path := o.path
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	err := atomicfile.Write(path, 0o600, func(f *os.File) error {
		if err := syncWhile(func() error { return fill(f) }, f.Sync); err != nil {
			return err
		}
		return contextError(ctx)
	})
	return o.writeError(err)
}

// stream writes in a goroutine, because opening a named pipe and writing to a full one cannot be
// interrupted. After ctx has ended, the goroutine runs until the reader acts or the program exits.
func (o *OutputFile) stream(ctx context.Context, fill func(io.Writer) error) error {
	r, w := io.Pipe()
	defer context.AfterFunc(ctx, func() { r.CloseWithError(contextError(ctx)) })()
	copied := make(chan error, 1)
	go func() {
		err := o.writeError(o.copyFrom(r))
		r.CloseWithError(err)
		copied <- err
	}()
	err := errors.Join(fill(w), w.Close())
	select {
	case copyErr := <-copied:
		return cmp.Or(err, copyErr)
	case <-ctx.Done():
		return cmp.Or(err, contextError(ctx))
	}
}

func (o *OutputFile) copyFrom(r io.Reader) error {
	if o.stdout != nil {
		_, err := io.Copy(o.stdout, r)
		return err
	}
	f, err := os.OpenFile(o.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	if err = o.refuseTerminal(f); err == nil {
		_, err = io.Copy(f, r)
	}
	return errors.Join(err, f.Close())
}

func (o *OutputFile) refuseTerminal(w io.Writer) error {
	if o.Binary && IsTerminal(w) {
		return Invalid("%s is a terminal, and the data is binary", "the name of a file, or a redirection or a pipe", o)
	}
	return nil
}

// writeError gives a code and a hint to an error that has none.
func (o *OutputFile) writeError(err error) error {
	if _, typed := errors.AsType[*store.Error](err); typed || err == nil {
		return err
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err // its path is that of the temporary file
	}
	return &store.Error{Code: store.Denied, Msg: o.String() + " cannot be written", Cause: err, Try: "another FILE, or check the disk and the permissions"}
}

// isSameFile reports whether stream is the open file that info describes.
func isSameFile(stream any, info fs.FileInfo) bool {
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	if runtime.GOOS == "windows" && !info.Mode().IsRegular() {
		return false // devices and pipes have no identity there, so all would be the same file
	}
	own, err := f.Stat()
	return err == nil && os.SameFile(own, info)
}

// contextError returns nil, or an error that says why ctx has ended.
func contextError(ctx context.Context) error {
	switch {
	case ctx.Err() == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return contract.Expired(ctx, "the file")
	}
	return &store.Error{Code: store.Canceled, Msg: "interrupted"}
}

// OrInterrupted returns err, or Canceled if err is not nil and the user has interrupted ctx. It is
// for work that changes nothing in a cluster, whose errors after Ctrl-C are only consequences.
func OrInterrupted(ctx context.Context, err error) error {
	if err != nil && errors.Is(ctx.Err(), context.Canceled) {
		return contextError(ctx)
	}
	return err
}

// Resumable is OrInterrupted for work that continues when its command is repeated. If a repetition may
// succeed, the error gets the hint try. err must not be nil.
func Resumable(ctx context.Context, err error, try advice.Advice) error {
	e := storeerr.Copy(OrInterrupted(ctx, err))
	if e.Retryable() || e.Code == store.Canceled {
		return try.On(e)
	}
	return e
}
