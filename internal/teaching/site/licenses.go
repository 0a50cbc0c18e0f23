package site

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var licenseName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)

// licenses returns the license texts of the modules in the program, which have to accompany it, and of Go.
func licenses(ctx context.Context, root, goroot string, flags []string) ([]byte, error) {
	args := append([]string{"list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}"}, flags...)
	imported, err := command(ctx, root, append(args, cluster)...)
	if err != nil {
		return nil, err
	}
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(imported)))
	dirs, err := command(ctx, root, append([]string{"list", "-m", "-f", "{{.Path}}\t{{.Dir}}"}, modules...)...)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for line := range strings.Lines("Go\t" + goroot + "\n" + dirs) {
		path, dir, _ := strings.Cut(strings.TrimSpace(line), "\t")
		entries, err := os.ReadDir(dir)
		if err != nil {
			return nil, fmt.Errorf("site: %w", err)
		}
		for _, e := range entries {
			if e.IsDir() || !licenseName.MatchString(e.Name()) {
				continue
			}
			text, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, fmt.Errorf("site: %w", err)
			}
			fmt.Fprintf(&out, "%s\n%s: %s\n\n%s\n", strings.Repeat("=", 80), path, e.Name(), text)
		}
	}
	return out.Bytes(), nil
}
