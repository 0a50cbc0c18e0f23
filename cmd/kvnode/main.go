// Command kvnode runs one node of a dialkv cluster.
//
//	kvnode --id n1 --data DIR --listen 127.0.0.1:7400 --gossip 127.0.0.1:7401
//
// It ends in an orderly way on SIGINT and SIGTERM, with the exit codes of kvctl. It ignores SIGHUP and SIGPIPE.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/dialkv/dialkv/internal/server/nodeflags"
	"github.com/dialkv/dialkv/internal/sys/osproc"
	"github.com/dialkv/dialkv/store"
)

func main() {
	ctx, stop := osproc.NotifyContext(context.Background())
	stderr := nodeflags.NewOutput(os.Stderr)
	err := nodeflags.Run(ctx, os.Args[1:], os.Getenv, os.Stdout, stderr, nil)
	stop()
	if err != nil {
		fmt.Fprintf(stderr, "kvnode: %v\n", err)
		if e, ok := errors.AsType[*store.Error](err); ok && e.Try != "" {
			fmt.Fprintf(stderr, "try: %s\n", e.Try)
		}
	}
	stderr.Flush()
	os.Exit(nodeflags.ExitCode(err))
}
