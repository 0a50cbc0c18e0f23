package node_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// dirImage is the content of a directory. A key is a slash and a path, and ends with a slash for a folder.
type dirImage map[string][]byte

func readImage(t *testing.T, dir string) dirImage {
	t.Helper()
	image := dirImage{"/": nil}
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
		case entry.IsDir():
			image["/"+path+"/"] = nil
		default:
			image["/"+path], err = os.ReadFile(filepath.Join(dir, path))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return image
}

func isFolder(path string) bool { return strings.HasSuffix(path, "/") }

// part returns a file, or a folder with all that it contains.
func (d dirImage) part(path string) dirImage {
	part := maps.Clone(d)
	maps.DeleteFunc(part, func(p string, _ []byte) bool { return p != path && !(isFolder(path) && strings.HasPrefix(p, path)) })
	return part
}

// replace removes a file or a folder from a directory, and writes the image in its place.
func (d dirImage) replace(t *testing.T, dir, path string) {
	t.Helper()
	err := os.RemoveAll(filepath.Join(dir, path))
	for _, path := range slices.Sorted(maps.Keys(d)) {
		if isFolder(path) {
			err = errors.Join(err, os.MkdirAll(filepath.Join(dir, path), 0o700))
		} else {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, path), d[path], 0o600))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
}

// damage is a change of one file or folder.
type damage struct {
	path, kind string
	result     dirImage // is in the place of path afterwards
}

// damagesOf returns every damage of every file and folder of a directory. earlier has earlier versions of the
// directory by their names. newest is the last value that was written.
func damagesOf(image dirImage, earlier map[string]dirImage, newest string) (all []damage) {
	for _, path := range slices.Sorted(maps.Keys(image)) {
		sound := image.part(path)
		results := map[string]dirImage{"deleted": {}, "emptied": {path: nil}}
		for name, version := range earlier {
			if _, existed := version[path]; existed {
				results[name] = version.part(path)
			}
		}
		if isFolder(path) {
			results["cut"] = firstHalf(sound)
		} else {
			maps.Copy(results, contentDamages(path, image[path], newest))
		}
		tried := []dirImage{sound}
		for _, kind := range slices.Sorted(maps.Keys(results)) {
			if !slices.ContainsFunc(tried, func(d dirImage) bool { return maps.EqualFunc(d, results[kind], bytes.Equal) }) {
				all, tried = append(all, damage{path, kind, results[kind]}), append(tried, results[kind])
			}
		}
	}
	return all
}

// firstHalf returns what an interrupted copy leaves of a folder.
func firstHalf(folder dirImage) dirImage {
	half := dirImage{}
	for _, path := range slices.Sorted(maps.Keys(folder))[:(len(folder)+1)/2] {
		half[path] = folder[path]
	}
	return half
}

// contentDamages cuts a file and flips bits in it. The end of a file may be unused, so it also does both at
// the newest value.
func contentDamages(path string, content []byte, newest string) map[string]dirImage {
	used := len(bytes.TrimRight(content, "\x00"))
	if used == 0 {
		return nil
	}
	flips := map[string]int{"first block": min(24, used/3), "middle": used / 2, "last block": used - 1}
	results := map[string]dirImage{"cut": {path: content[:used/2]}}
	if at := bytes.Index(content, []byte(newest)); at >= 0 {
		flips["newest value"], results["cut at the newest value"] = at, dirImage{path: content[:at]}
	}
	for place, at := range flips {
		flipped := bytes.Clone(content)
		flipped[at] ^= 1
		results[fmt.Sprint("bit flipped in the ", place)] = dirImage{path: flipped}
	}
	return results
}
