package node

import (
	_ "embed"
	"regexp"
	"runtime/debug"
	"strings"
)

// release is the name of the build. Set it with go build -ldflags "-X
// github.com/dialkv/dialkv/internal/server/node.release=NAME".
var release string

// unreleased is the name of builds before the next release, such as v0.10.0-dev. tools/dist reads the file too.
//
//go:embed VERSION
var unreleased string

// Version returns the name of the build. That is the name of a release, or else the name of the next release
// with -dev and, if Go has recorded it, the commit.
func Version() string {
	if release != "" {
		return release
	}
	recorded := ""
	if info, ok := debug.ReadBuildInfo(); ok {
		recorded = info.Main.Version
	}
	return versionOf(recorded)
}

// pseudoVersion matches the end of the version that Go records for a commit without a tag.
var pseudoVersion = regexp.MustCompile(`[.-]\d{14}-([0-9a-f]{12}(?:\+dirty)?)$`)

// versionOf returns the name of a build for which Go has recorded the given version of the main module.
func versionOf(recorded string) string {
	name := strings.TrimSpace(unreleased)
	if m := pseudoVersion.FindStringSubmatch(recorded); m != nil {
		return name + "+" + strings.Replace(m[1], "+", ".", 1)
	}
	if strings.HasPrefix(recorded, "v") && recorded != "v0.0.0" { // a module that replaces dialkv with a clone requires v0.0.0
		return recorded
	}
	return name
}
