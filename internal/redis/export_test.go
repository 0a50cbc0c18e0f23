package redis

import (
	"context"
	"net"

	"golang.org/x/sync/semaphore"
)

// LimitMemory changes how much memory large commands and answers may take. It must be called before Serve.
func (s *Server) LimitMemory(bytes int64) { s.memory = semaphore.NewWeighted(bytes) }

// ServeConn serves one connection until it is closed.
func (s *Server) ServeConn(ctx context.Context, conn net.Conn) { s.serveConn(ctx, conn) }
