//go:build !linux

package transport

import (
	"net"
	"time"
)

// setUserTimeout does nothing: only Linux has this option.
func setUserTimeout(net.Conn, time.Duration) {}
