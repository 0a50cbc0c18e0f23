//go:build !unix && !windows

package localcluster

import (
	"os"
	"syscall"

	"github.com/dialkv/dialkv/store"
)

// These systems have no such signals. The values only let the package compile.
const (
	sigEnd    = syscall.Signal(15)
	sigKill   = syscall.Signal(9)
	sigPause  = syscall.Signal(19)
	sigResume = syscall.Signal(18)
)

func detached() *syscall.SysProcAttr { return nil }

func inspect(int) (started string, paused, ok bool) { return "", false, false }

func (p Process) startedInLocalTime() bool { return false }

func deliver(*os.Process, syscall.Signal) error { return unsupported() }

func lockFile(string) (unlock func(), err error) { return nil, unsupported() }

func unsupported() error {
	return &store.Error{Code: store.Unsupported, Msg: "clusters of processes need Unix or Windows", Try: "kvctl demo, or check run --world local, which run all nodes in one process; --seeds for a cluster on other machines"}
}
