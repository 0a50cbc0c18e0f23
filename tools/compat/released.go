package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// release is a released commit.
type release struct{ number, commit string }

// releases lists the first release of each stored format, from which the fixtures are written, and then the last release.
var releases = []release{
	{"0.1.0", "31c890a696306417995d7e54509c5c4f6a84a919"},
	{"0.2.0", "bb42c55f4c077bb65251d8fee75e873181a31cf7"},
	{"0.3.0", "985fcee393a12529ca86d6700412667a5dd237dd"},
	{"0.4.0", "27080a6002dfb459be5301344c914a3acb062063"},
	{"0.5.0", "90affe619456735c36609c4e36da7c3aa2d2a058"},
	{"0.6.0", "c7b9f921e3f1e79548a845c5b9d1b127334c12f4"},
	{"0.7.0", "c59d02ffca2242c574322ed05133411bdda83d8e"},
	{"0.9.0", "5827ec383daa5506873cfaad2c7d6f24c8b14529"},
}

func lastRelease() release { return releases[len(releases)-1] }

// String returns the number.
func (r release) String() string { return r.number }

// hasName reports whether name is the number, with or without a v, or seven or more digits of the commit.
func (r release) hasName(name string) bool {
	return strings.TrimPrefix(name, "v") == r.number || (len(name) >= 7 && strings.HasPrefix(r.commit, name))
}

// findRelease returns the release in list that has the name.
func findRelease(list []release, name string) (release, error) {
	i := slices.IndexFunc(list, func(r release) bool { return r.hasName(name) })
	if i < 0 {
		return release{}, fmt.Errorf("%q is not one of the releases %s", name, list)
	}
	return list[i], nil
}

// pinned lists the modules whose versions a release takes from the working tree. The releases 0.1.0 and
// 0.2.0 name a version of raft that must not be used (ADR 0002).
var pinned = []string{"github.com/hashicorp/raft", "github.com/hashicorp/memberlist", "github.com/hashicorp/go-metrics"}

// source returns a directory with the files of the release. It is in the user's
// cache, so that the go command can use its earlier build results.
func (r release) source(ctx context.Context, root string) (string, error) {
	if git(ctx, root, nil, "cat-file", "-e", r.commit+"^{commit}") != nil {
		return "", fmt.Errorf("the release %s is not in the git history; in a clone of the repository, run: git fetch origin %s", r, r.commit)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	return once(filepath.Join(cache, "dialkv", "release-"+r.commit), func(dir string) error {
		index := []string{"GIT_INDEX_FILE=" + dir + ".index"}
		defer func() { _ = os.Remove(dir + ".index") }()
		if err := git(ctx, root, index, "read-tree", r.commit); err != nil {
			return err
		}
		if err := git(ctx, root, index, "checkout-index", "--all", "--prefix="+dir+"/"); err != nil {
			return err
		}
		return pin(ctx, root, dir)
	})
}

// pin gives the module in dir the versions of the pinned modules that the module in root has.
func pin(ctx context.Context, root, dir string) error {
	list := exec.CommandContext(ctx, "go", append([]string{"list", "-m", "-f", "-require={{.Path}}@{{.Version}}"}, pinned...)...)
	list.Dir, list.Stderr = root, os.Stderr
	requirements, err := list.Output()
	if err != nil {
		return fmt.Errorf("%s: %w", list, err)
	}
	if err := run(ctx, dir, nil, "go", append([]string{"mod", "edit"}, strings.Fields(string(requirements))...)...); err != nil {
		return err
	}
	return run(ctx, dir, nil, "go", "mod", "tidy")
}

// programs returns a directory with kvctl and kvnode of the release.
func (r release) programs(ctx context.Context, root string) (string, error) {
	source, err := r.source(ctx, root)
	if err != nil {
		return "", err
	}
	return once(source+"-bin", func(dir string) error {
		return run(ctx, source, nil, "go", "build", "-o", dir+string(filepath.Separator), "./cmd/...")
	})
}

// once creates a directory with the function fill, if it does not exist. The directory gets its
// name only when fill has succeeded.
func once(dir string, fill func(dir string) error) (string, error) {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return dir, err
	}
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return "", err
	}
	tmp, err := os.MkdirTemp(filepath.Dir(dir), "new-")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(tmp) }()
	if err := fill(tmp); err != nil {
		return "", err
	}
	if err := os.Rename(tmp, dir); err != nil && !errors.Is(err, fs.ErrExist) { // another process was faster
		return "", err
	}
	return dir, nil
}

func git(ctx context.Context, dir string, env []string, args ...string) error {
	return run(ctx, dir, env, "git", args...)
}

func run(ctx context.Context, dir string, env []string, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
