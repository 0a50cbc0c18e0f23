//go:build !linux

package main

import (
	"context"
	"errors"
	"time"
)

var errNeedsLinux = errors.New("-long-link needs Linux")

func runIsolated(context.Context, string) error { return errNeedsLinux }

func openLongLink(context.Context, time.Duration) (func(), error) { return nil, errNeedsLinux }
