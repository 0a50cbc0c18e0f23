package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// release is what all files of a release have in common.
type release struct {
	name   string    // such as v0.1.0
	commit string    // or "", outside of a git checkout
	time   time.Time // of everything in the files
}

// describe returns the release that the checked out commit is. An empty name is replaced by the result
// of commitName.
func describe(ctx context.Context, name string) (release, error) {
	seconds := os.Getenv("SOURCE_DATE_EPOCH")
	if name == "" {
		var err error
		if name, err = commitName(ctx); err != nil {
			return release{}, fmt.Errorf("outside of a git checkout set -version and SOURCE_DATE_EPOCH: %w", err)
		}
	}
	if seconds == "" {
		committed, err := output(ctx, "git", "log", "-1", "--format=%ct")
		if err != nil {
			return release{}, fmt.Errorf("outside of a git checkout set SOURCE_DATE_EPOCH: %w", err)
		}
		seconds = committed
	}
	unix, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return release{}, fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	commit, _ := output(ctx, "git", "rev-parse", "HEAD")
	return release{name, commit, time.Unix(unix, 0).UTC()}, nil
}

// commitName returns the tag of the checked out commit. Without a tag it returns the name in versionFile, the
// number of all commits, and the commit.
func commitName(ctx context.Context) (string, error) {
	tag, err := output(ctx, "git", "tag", "--points-at", "HEAD", "--list", "v[0-9]*")
	if err != nil {
		return "", err
	}
	if tag != "" {
		return output(ctx, "git", "describe", "--tags", "--match", "v[0-9]*", "--dirty")
	}
	described, err := output(ctx, "git", "describe", "--exclude", "*", "--always", "--dirty")
	if err != nil {
		return "", err
	}
	if shallow, _ := output(ctx, "git", "rev-parse", "--is-shallow-repository"); shallow == "true" {
		fmt.Fprintln(os.Stderr, "dist: warning: this clone is shallow, so the version is too low; run git fetch --unshallow")
	}
	next, err := os.ReadFile(filepath.Join(root, versionFile))
	if err != nil {
		return "", err
	}
	count, err := output(ctx, "git", "rev-list", "--count", "HEAD")
	return strings.TrimSpace(string(next)) + "-" + count + "-g" + described, err
}

// versionFile has the name of builds before the next release, such as v0.10.0-dev.
const versionFile = "internal/server/node/VERSION"

// version returns the name without the v.
func (r release) version() string { return strings.TrimPrefix(r.name, "v") }

// file returns the beginning of a file's name.
func (r release) file(suffix string) string { return "dialkv_" + r.version() + suffix }

// build builds kvctl and kvnode for a target into dir, and returns their paths. Without the trace
// pages of gRPC, which the programs do not serve, the linker can drop unused methods from kvnode. Go
// does not record the commit, because whether it finds one depends on the kind of checkout.
func (r release) build(ctx context.Context, dir, target string) ([]string, error) {
	system, arch, _ := strings.Cut(target, "/")
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-buildvcs=false", "-tags", "grpcnotrace",
		"-ldflags", "-s -w -X github.com/dialkv/dialkv/internal/server/node.release="+r.name+" -X main.commit="+r.commit,
		"-o", dir+string(filepath.Separator), "./cmd/kvctl", "./cmd/kvnode")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0", "GOFLAGS=", "GOWORK=off", "GOAMD64=v1", "GOARM64=v8.0")
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	suffix := ""
	if system == "windows" {
		suffix = ".exe"
	}
	return []string{filepath.Join(dir, "kvctl"+suffix), filepath.Join(dir, "kvnode"+suffix)}, nil
}

// texts are the files and directories of the repository that every archive has, including all that their links lead to.
var texts = []string{
	// The source to which the code tour links.
	"client/internal/call/call.go", "client/internal/call/kind.go", "client/internal/health/rank.go", "client/internal/route/order.go",
	"internal/protocol/token/token.go", "internal/server/rpc/kv.go", "jepsen-lite/check/internal/linear/linearizable.go",
	"jepsen-lite/check/internal/linear/model.go", "jepsen-lite/check/internal/linear/porcupine.go",
	"jepsen-lite/check/internal/record/act.go", "jepsen-lite/history/recorder.go", "jepsen-lite/nemesis/links.go", "membership/config.go",
	"membership/rejoin.go", "membership/view.go", "store/ap/internal/causal/causal.go", "store/ap/internal/causal/siblings.go",
	"store/ap/internal/replication/source.go", "store/ap/internal/state/applier.go", "store/ap/internal/state/planted.go",
	"store/ap/internal/state/state.go", "store/ap/internal/state/write.go", "store/ap/read.go", "store/ap/session.go",
	"store/ap/write.go", "store/cp/internal/kvstate/apply.go", "store/cp/internal/raftgroup/doc.go", "store/cp/internal/raftgroup/fsm.go",
	"store/cp/internal/raftgroup/group.go", "store/cp/internal/raftgroup/readindex.go", "store/cp/propose.go", "store/cp/read.go",
	"store/cp/write.go", "store/errors.go",

	"LICENSE", "NOTICE", "README.md", "CHANGELOG.md", "SECURITY.md", "CONTRIBUTING.md", "docs", "deploy", "proto", "examples", "internal/teaching/challenge/builtin",
	"ARCHITECTURE.md", "bench/DESIGN.md", "client/DESIGN.md", "internal/link/DESIGN.md", "internal/server/node/DESIGN.md",
	"jepsen-lite/DESIGN.md", "store/ap/DESIGN.md", "store/cp/DESIGN.md", "tools/compat/README.md", "web/DESIGN.md",
}

// common returns the files that every archive has: texts, manual pages and completions. The latter
// two are written to dir first.
func (r release) common(ctx context.Context, dir string, modules []module) (files []file, err error) {
	for _, name := range texts {
		found, err := readAll(os.DirFS(root), name)
		if err != nil {
			return nil, err
		}
		files = append(files, found...)
	}
	licenses, err := licensesOf(ctx, modules)
	if err != nil {
		return nil, err
	}
	files = append(files, file{"LICENSES-libraries.txt", 0o644, licenses})
	cmd := exec.CommandContext(ctx, "go", "test", "-count=1", "-vet=off", "-run", "^TestManualAndCompletionsAreComplete$", "./cmd/kvctl", "-manual", dir)
	cmd.Dir, cmd.Env = root, append(os.Environ(), fmt.Sprint("SOURCE_DATE_EPOCH=", r.time.Unix()))
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	manual, err := readAll(os.DirFS(dir), ".")
	if err == nil && len(manual) == 0 {
		err = errors.New("cmd/kvctl wrote no manual pages")
	}
	return append(files, manual...), err
}

// readAll returns the file of this name or, if it is a directory, the files in it and below it.
func readAll(dir fs.FS, name string) (files []file, err error) {
	err = fs.WalkDir(dir, name, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(dir, name)
		files = append(files, file{name, 0o644, data})
		return err
	})
	return files, err
}

// under returns the files in a directory of the given name.
func under(dir string, files []file) []file {
	moved := slices.Clone(files)
	for i := range moved {
		moved[i].name = path.Join(dir, moved[i].name)
	}
	return moved
}

func output(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
