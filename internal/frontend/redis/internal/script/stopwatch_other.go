//go:build !linux && !darwin && !freebsd && !windows

package script

import "time"

// threadTime returns the wall time in place of the processor time of the thread.
func threadTime() time.Duration { return time.Duration(time.Now().UnixNano()) }
