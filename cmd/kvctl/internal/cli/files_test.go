package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// writeTo selects path as the output of ui, with --overwrite, and writes it with fill.
func writeTo(ctx context.Context, ui *Console, path string, fill func(io.Writer) error) error {
	o := ui.NewOutputFile()
	o.Binary, o.overwrite = true, true
	if err := o.Select(path); err != nil {
		return err
	}
	return o.Write(ctx, fill)
}

func writeNew(w io.Writer) error {
	_, err := io.WriteString(w, "new")
	return err
}

func TestOutputFileIsUnchangedAfterAFailureOrAnInterrupt(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	if err := os.WriteFile(path, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	for _, c := range []struct {
		want store.Code
		end  func() error
	}{
		{store.Unavailable, func() error { return &store.Error{Code: store.Unavailable} }},
		{store.Canceled, func() error { interrupt(); return nil }},
	} {
		err := writeTo(ctx, &Console{}, path, func(w io.Writer) error { return errors.Join(writeNew(w), c.end()) })
		content, _ := os.ReadFile(path)
		if files, _ := os.ReadDir(dir); !errors.Is(err, c.want) || string(content) != "old" || len(files) != 1 {
			t.Errorf("want %s, got %v; the file holds %q, the directory %v", c.want, err, content, files)
		}
	}
}

func TestSeekableInputSpoolsAStreamAndLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	ui := &Console{In: strings.NewReader("content"), Err: io.Discard}
	f, err := ui.OpenSeekableInput(t.Context(), StandardStream)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if got, err := io.ReadAll(f); err != nil || string(got) != "content" {
			t.Errorf("read %q, %v", got, err)
		}
		if _, err := f.Seek(0, io.SeekStart); err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("left %v", files)
	}
}

func TestInterruptEndsTheWaitForAStream(t *testing.T) {
	silent, writer := io.Pipe()
	defer writer.Close()
	reader, unread := io.Pipe()
	defer reader.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	err := writeTo(ctx, &Console{Out: unread}, StandardStream, func(w io.Writer) error {
		defer interrupt()
		return writeNew(w)
	})
	if !errors.Is(err, store.Canceled) {
		t.Errorf("writing: %v", err)
	}
	if _, err := (&Console{In: silent, Err: io.Discard}).OpenSeekableInput(ctx, StandardStream); !errors.Is(err, store.Canceled) {
		t.Errorf("reading: %v", err)
	}
}

func TestNullDeviceIsNotStandardOutput(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if err := errors.Join(writeTo(t.Context(), &Console{Out: w}, os.DevNull, writeNew), w.Close()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || len(got) > 0 {
		t.Errorf("standard output has %q: %v", got, err)
	}
}
