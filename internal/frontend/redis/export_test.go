package redis

import (
	"context"
	"net"

	"github.com/dialkv/dialkv/internal/protocol/budget"
)

// LimitMemory sets the budget for large commands and answers. It must be called before Serve.
func (s *Server) LimitMemory(b *budget.Budget) { s.cfg.Memory = b }

// ServeConn serves one connection until it is closed.
func (s *Server) ServeConn(ctx context.Context, conn net.Conn) { s.serveConn(ctx, conn) }
