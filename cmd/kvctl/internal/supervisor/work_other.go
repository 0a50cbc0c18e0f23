//go:build !unix && !windows

package supervisor

import (
	"context"
	"errors"
)

// Start fails: this system has no processes.
func Start(context.Context, Command, Order) (*Work, error) { return nil, errors.ErrUnsupported }

// Run fails: this system has no processes.
func Run(context.Context, int, []string) error { return errors.ErrUnsupported }
