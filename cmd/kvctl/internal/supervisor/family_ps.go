//go:build unix && !linux

package supervisor

import "syscall"

// adoptOrphans does nothing on this system. A process whose parent has ended is found only if
// family knew it before.
func adoptOrphans() {}

func dieWithParent(*syscall.SysProcAttr) {}

func processTable() map[int]process { return psTable() }
