//go:build !unix

package top

import "os"

// resizes returns a channel without signals. The size is read for each frame anyway.
func resizes() (c chan os.Signal, stop func()) { return nil, func() {} }
