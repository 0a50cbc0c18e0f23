// Package dirdamage lists the ways in which one file or folder of a directory can be damaged, and applies them.
package dirdamage

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Image is the content of a directory. A key is a slash and a path, and ends with a slash for a folder.
type Image map[string][]byte

// Read returns the content of a directory.
func Read(disk vfs.FS, dir string) (Image, error) {
	image := Image{}
	return image, image.readFolder(disk, dir, "/")
}

func (d Image) readFolder(disk vfs.FS, dir, folder string) error {
	d[folder] = nil
	names, err := disk.List(disk.PathJoin(dir, folder))
	for _, name := range names {
		path := folder + name
		info, err := disk.Stat(disk.PathJoin(dir, path))
		switch {
		case err != nil:
		case info.IsDir():
			err = d.readFolder(disk, dir, path+"/")
		default:
			d[path], err = readFile(disk, disk.PathJoin(dir, path))
		}
		if err != nil {
			return err
		}
	}
	return err
}

func readFile(disk vfs.FS, path string) ([]byte, error) {
	f, err := disk.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := io.ReadAll(f)
	return content, errors.Join(err, f.Close())
}

func isFolder(path string) bool { return strings.HasSuffix(path, "/") }

// Part returns a file, or a folder with all that it contains.
func (d Image) Part(path string) Image {
	part := maps.Clone(d)
	maps.DeleteFunc(part, func(p string, _ []byte) bool { return p != path && !(isFolder(path) && strings.HasPrefix(p, path)) })
	return part
}

// Replace removes a file or a folder from a directory, and writes the image in its place. It syncs nothing.
func (d Image) Replace(disk vfs.FS, dir, path string) error {
	err := disk.RemoveAll(disk.PathJoin(dir, path))
	for _, path := range slices.Sorted(maps.Keys(d)) {
		if isFolder(path) {
			err = errors.Join(err, disk.MkdirAll(disk.PathJoin(dir, path), 0o700))
		} else {
			err = errors.Join(err, writeFile(disk, disk.PathJoin(dir, path), d[path]))
		}
	}
	return err
}

func writeFile(disk vfs.FS, path string, content []byte) error {
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(bytes.Clone(content)) // a disk in memory may change its argument
	return errors.Join(err, f.Close())
}

// Sync syncs all files and folders of a directory, so that a damage outlasts a power cut.
func Sync(disk vfs.FS, dir string) error {
	image, err := Read(disk, dir)
	for _, path := range slices.Sorted(maps.Keys(image)) {
		f, openErr := disk.Open(disk.PathJoin(dir, path))
		if openErr != nil {
			return openErr
		}
		err = errors.Join(err, f.Sync(), f.Close())
	}
	return err
}

// Damage is a change of one file or folder.
type Damage struct {
	Path, Kind string
	Result     Image // is in the place of Path afterwards
}

// All returns every damage of every file and folder of a directory. earlier has earlier versions of the
// directory by their names. newest is the last value that was written, or "".
func All(image Image, earlier map[string]Image, newest string) (all []Damage) {
	for _, path := range slices.Sorted(maps.Keys(image)) {
		sound := image.Part(path)
		results := map[string]Image{"deleted": {}, "emptied": {path: nil}}
		for name, version := range earlier {
			if _, existed := version[path]; existed {
				results[name] = version.Part(path)
			}
		}
		if isFolder(path) {
			results["cut"] = firstHalf(sound)
		} else {
			maps.Copy(results, contentDamages(path, image[path], newest))
		}
		tried := []Image{sound}
		for _, kind := range slices.Sorted(maps.Keys(results)) {
			if !slices.ContainsFunc(tried, func(d Image) bool { return maps.EqualFunc(d, results[kind], bytes.Equal) }) {
				all, tried = append(all, Damage{path, kind, results[kind]}), append(tried, results[kind])
			}
		}
	}
	return all
}

// FlipsBit reports whether the damage changes one bit of a file.
func (d Damage) FlipsBit() bool { return strings.HasPrefix(d.Kind, flipped) }

const flipped = "bit flipped in the "

// firstHalf returns what an interrupted copy leaves of a folder.
func firstHalf(folder Image) Image {
	half := Image{}
	for _, path := range slices.Sorted(maps.Keys(folder))[:(len(folder)+1)/2] {
		half[path] = folder[path]
	}
	return half
}

// contentDamages cuts a file and flips bits in it. The end of a file may be unused, so it also does both at
// the newest value.
func contentDamages(path string, content []byte, newest string) map[string]Image {
	used := len(bytes.TrimRight(content, "\x00"))
	if used == 0 {
		return nil
	}
	flips := map[string]int{"first block": min(24, used/3), "middle": used / 2, "last block": used - 1}
	results := map[string]Image{"cut": {path: content[:used/2]}}
	if at := bytes.Index(content, []byte(newest)); at > 0 {
		flips["newest value"], results["cut at the newest value"] = at, Image{path: content[:at]}
	}
	for place, at := range flips {
		changed := bytes.Clone(content)
		changed[at] ^= 1
		results[flipped+place] = Image{path: changed}
	}
	return results
}
