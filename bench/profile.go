package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"strconv"
	"strings"
)

// startProfiles starts CPU profiles of this process and of the servers, if the contender has a
// directory for them.
func (c *contender) startProfiles() (stop func() error, err error) {
	if c.profile == "" {
		return func() error { return nil }, nil
	}
	r := c.row
	name := filepath.Join(c.profile, fmt.Sprintf("%s-%d-clients-%d-bytes-%d-keys-%d", r.Op, r.Clients, r.Value, r.Keys, len(c.runs)+1))
	f, err := os.Create(name + ".pprof")
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	stopPerf := startPerf(name+".perf", c.pids())
	return func() error {
		stopPerf()
		pprof.StopCPUProfile()
		return f.Close()
	}, nil
}

// startPerf records the stacks of processes with Linux's perf, which also sees the kernel. If perf
// is missing or not permitted, it warns, and the run goes on.
func startPerf(file string, pids []int) (stop func()) {
	var list []string
	for _, pid := range pids {
		list = append(list, strconv.Itoa(pid))
	}
	// perf records until its command ends, and cat ends when its input is closed.
	perf := exec.Command("perf", "record", "-g", "-F", "499", "--no-buildid", "-o", file, "-p", strings.Join(list, ","), "--", "cat")
	var log bytes.Buffer
	perf.Stderr = &log
	input, err := perf.StdinPipe()
	if err == nil {
		err = perf.Start()
	}
	return func() {
		if err == nil {
			err = errors.Join(input.Close(), perf.Wait())
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "no profile of the servers: perf: %v\n%s", err, &log)
		}
	}
}
