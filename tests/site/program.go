package site

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/wasmbuild"
)

// Program is the program of the page on which users try things: see internal/teaching/sitecluster.
type Program struct {
	Packed   []byte // the WebAssembly module, compressed with gzip
	Exec     []byte // wasm_exec.js, which connects a Go program to the browser
	Licenses []byte // of the libraries in it

	// Homework replaces the built-in challenges, unless it is zero. The page passes it to the program.
	Homework challenge.Homework
}

const cluster = "./internal/teaching/sitecluster"

// Compile compiles the program from the source of the main module, whose directory is root.
func Compile(ctx context.Context, root string) (p Program, err error) {
	dir, err := os.MkdirTemp("", "dialkv-site-")
	if err != nil {
		return p, fmt.Errorf("site: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b, err := wasmbuild.New(ctx, root, dir, "site")
	if err != nil {
		return p, fmt.Errorf("site: %w", err)
	}
	out := filepath.Join(dir, "cluster.wasm")
	if _, err := b.Go(ctx, "build", "-ldflags=-s -w", "-o", out, cluster); err != nil {
		return p, fmt.Errorf("site: %w", err)
	}
	if p.Licenses, err = licenses(ctx, b); err != nil {
		return p, err
	}
	if p.Exec, err = os.ReadFile(b.ExecScript()); err == nil {
		p.Packed, err = pack(out)
	}
	if err != nil {
		return p, fmt.Errorf("site: %w", err)
	}
	return p, nil
}

// pack returns the content of a file, compressed with gzip.
func pack(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	w, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	return packed.Bytes(), err
}
