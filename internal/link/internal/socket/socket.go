// Package socket reads and writes TCP connections without involving Go's scheduler.
//
// Package net announces each system call to the scheduler, in case it blocks. In a process that
// was idle, that wakes the monitor thread, which then polls every 20 µs and hands the processor of a
// longer call to another thread. The sockets of package net never block, and a node is idle between
// many of its messages, so this costs about as much as the calls themselves.
//
// While the monitor sleeps, no goroutine is preempted. It wakes at the next timer or ordinary system
// call, and a node has several of these a second. Other programs may have none, so package client
// must not use this package.
package socket
