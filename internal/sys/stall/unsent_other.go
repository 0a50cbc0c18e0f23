//go:build !linux

package stall

import "net"

// LimitUnsent has an effect only on Linux.
func LimitUnsent(net.Conn) {}
