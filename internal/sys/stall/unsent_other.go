//go:build !linux

package stall

import "net"

// LimitUnsent has an effect only on Linux.
func LimitUnsent(net.Conn) {}

// Observe is supported only on Linux.
func Observe(net.Conn) (sample func() Outflow, stop func()) { return nil, nil }
