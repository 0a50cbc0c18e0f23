// Command dist builds the files of a release: archives of kvctl and kvnode for each system, Debian
// packages, a bill of materials (CycloneDX), and SHA256SUMS.
//
//	go -C tools run ./dist                            all systems, into dist/
//	go -C tools run ./dist -o DIR linux/amd64         one system
//
// The same commit and the same version of Go give the same bytes. Times in the files are
// SOURCE_DATE_EPOCH or, if that is not set, the time of the commit.
package main

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
)

// root is the directory of the main module, as seen from the module tools.
const root = ".."

var systems = []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64", "windows/amd64", "windows/arm64"}

func main() {
	out := flag.String("o", filepath.Join(root, "dist"), "directory for the files; those of an earlier release are deleted")
	name := flag.String("version", "", "name of the release, such as v0.1.0 (default: the tag of the commit, or the next release with -dev)")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := dist(ctx, *out, *name, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// dist writes the files of a release for the given systems, or for all if there are none.
func dist(ctx context.Context, out, name string, targets []string) error {
	if len(targets) == 0 {
		targets = systems
	}
	for _, t := range targets {
		if !slices.Contains(systems, t) {
			return fmt.Errorf("%q is not one of %s", t, strings.Join(systems, ", "))
		}
	}
	r, err := describe(ctx, name)
	if err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "dialkv-dist-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	var programs []string // paths, two for each target
	for _, t := range targets {
		fmt.Fprintln(os.Stderr, "build", r.name, t)
		built, err := r.build(ctx, filepath.Join(tmp, filepath.FromSlash(t)), t)
		if err != nil {
			return err
		}
		programs = append(programs, built...)
	}
	files, err := r.files(ctx, tmp, targets, programs)
	if err != nil {
		return err
	}
	return write(out, files)
}

// files returns the files of the release by name. programs has kvctl and kvnode of each target.
func (r release) files(ctx context.Context, tmp string, targets, programs []string) (map[string][]byte, error) {
	modules, err := modulesOf(programs)
	if err != nil {
		return nil, err
	}
	bom, err := r.bom(modules)
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{r.file("") + ".cdx.json": bom}
	common, err := r.common(ctx, filepath.Join(tmp, "manual"), modules)
	if err != nil {
		return nil, err
	}
	for i, t := range targets {
		content := slices.Clone(common)
		for _, program := range programs[2*i : 2*i+2] {
			data, err := os.ReadFile(program)
			if err != nil {
				return nil, err
			}
			content = append(content, file{"bin/" + filepath.Base(program), 0o755, data})
		}
		if err := r.pack(files, t, content); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// pack adds the archive of a target to files and, for Linux, the Debian package.
func (r release) pack(files map[string][]byte, target string, content []file) (err error) {
	system, arch, _ := strings.Cut(target, "/")
	name := r.file("_" + system + "_" + arch)
	if system == "windows" {
		files[name+".zip"], err = zipped(under(name, content), r.time)
		return err
	}
	if files[name+".tar.gz"], err = tarred(under(name, content), r.time); err != nil || system != "linux" {
		return err
	}
	files[r.file("_"+arch)+".deb"], err = r.deb(arch, content)
	return err
}

// write replaces the release in the directory out by the given files and their checksums.
func write(out string, files map[string][]byte) error {
	old, err := filepath.Glob(filepath.Join(out, "dialkv_*"))
	if err != nil {
		return err
	}
	for _, path := range old {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var sums strings.Builder
	for _, name := range sorted(files) {
		fmt.Fprintf(&sums, "%x  %s\n", sha256.Sum256(files[name]), name)
		if err := os.WriteFile(filepath.Join(out, name), files[name], 0o644); err != nil {
			return err
		}
	}
	fmt.Print(sums.String())
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), []byte(sums.String()), 0o644)
}
