package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// runIsolated runs this command again in a network namespace of its own, and gives it the directory of the programs.
func runIsolated(ctx context.Context, dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, os.Args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), inNamespace+"="+dir), os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it must stop its servers
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run in a network namespace: %w", err)
	}
	return nil
}

// openLongLink makes farHost lead to nearHost over a link with the round trip. It delays IP packets, so the windows
// of the kernel's TCP apply, which a proxy would hide. It must be called in a new network namespace.
func openLongLink(ctx context.Context, roundTrip time.Duration) (closeLink func(), err error) {
	const name = "longlink"
	device, err := openTUN(name)
	if err != nil {
		return nil, fmt.Errorf("create a TUN device: %w", err)
	}
	// Large packets keep the CPU time of the link low.
	script := fmt.Sprintf(`ip link set lo up
		ip address del %[2]s/8 dev lo
		ip address add %[2]s/32 dev lo
		echo 1 > /proc/sys/net/ipv4/conf/%[1]s/route_localnet
		ip link set %[1]s mtu 9000 txqueuelen 10000 up
		ip route add %[3]s dev %[1]s src %[2]s`, name, nearHost, farHost)
	if out, err := exec.CommandContext(ctx, "sh", "-ec", script).CombinedOutput(); err != nil {
		return nil, errors.Join(fmt.Errorf("set up the link with ip, of iproute2: %w: %s", err, out), device.Close())
	}
	var running sync.WaitGroup
	running.Go(func() { reflectPackets(device, roundTrip/2) })
	return func() {
		_ = device.Close() // fails only if it was closed before
		running.Wait()
	}, nil
}

func openTUN(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// reflectPackets returns each IPv4 packet after the delay, with its two addresses swapped. That changes no checksum.
func reflectPackets(device *os.File, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 1<<14)
	go func() {
		defer close(inFlight)
		for buffer := make([]byte, 1<<16); ; {
			n, err := device.Read(buffer)
			if err != nil {
				return
			}
			if b := buffer[:n]; n >= 20 && b[0]>>4 == 4 {
				inFlight <- packet{slices.Concat(b[:12], b[16:20], b[12:16], b[20:]), time.Now().Add(delay)}
			}
		}
	}()
	for p := range inFlight {
		time.Sleep(time.Until(p.due))
		_, _ = device.Write(p.data) // TCP repeats a lost packet
	}
}
