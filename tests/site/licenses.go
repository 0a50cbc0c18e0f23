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

	"github.com/dialkv/dialkv/internal/wasmbuild"
)

var licenseName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)`)

// licenses returns the license texts of the modules in the program, which have to accompany it, and of Go.
func licenses(ctx context.Context, b *wasmbuild.Builder) ([]byte, error) {
	imported, err := b.Go(ctx, "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", cluster)
	if err != nil {
		return nil, fmt.Errorf("site: %w", err)
	}
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(imported)))
	dirs, err := b.GoUnpatched(ctx, append([]string{"list", "-m", "-f", "{{.Path}}\t{{.Dir}}"}, modules...)...)
	if err != nil {
		return nil, fmt.Errorf("site: %w", err)
	}
	var out bytes.Buffer
	for line := range strings.Lines("Go\t" + b.GOROOT + "\n" + dirs) {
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
