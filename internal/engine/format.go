package engine

import (
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"

	"github.com/dialkv/dialkv/store"
)

// diskFormat is the version of Pebble's format to which a directory is converted when it is opened.
// This cannot be undone. A node must be able to return to the previous release, so raise it only to
// a version that the previous release can read. This is possible one release after the first one
// whose Pebble knows the version.
const diskFormat = pebble.FormatValueSeparation

// checkFormat returns an error if the directory has a format that this release cannot read.
func checkFormat(fs vfs.FS, dir string) error {
	marker, version, err := atomicfs.LocateMarker(fs, dir, "format-version")
	if err != nil {
		return err
	}
	if err := marker.Close(); err != nil || version == "" {
		return err
	}
	v, err := strconv.ParseUint(version, 10, 64)
	if err != nil {
		return fmt.Errorf("%w: the format version %.20q: %w", ErrCorrupt, version, err)
	}
	e := &store.Error{Code: store.Invalid}
	switch has := pebble.FormatMajorVersion(v); {
	case has > pebble.FormatNewest:
		e.Msg = fmt.Sprintf("a newer release has written the data directory: its format is %d, this release reads up to %d", has, pebble.FormatNewest)
		e.Try = "start the release that ran here last, or a newer one"
	case has < pebble.FormatMinSupported:
		e.Msg = fmt.Sprintf("the data directory was written by an old release: its format is %d, this release reads %d and later", has, pebble.FormatMinSupported)
		e.Try = "start a release in between once, which converts it"
	default:
		return nil
	}
	return e
}
