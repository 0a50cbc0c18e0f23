package nodeflags

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/pflag"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/text/format"
)

// OldFormatVariable is the environment variable that sets node.Config.OldFormat in checks of the upgrade. It
// needs --allow-faults. Nodes of 0.9.0 ignore it, whereas they would refuse a flag.
const OldFormatVariable = "KV_TEST_OLDEST_VERSION"

// Run runs the node that args and the environment describe, until ctx ends. It prints the line
// "ready" to stdout once the node serves, and logs to stderr. It also notifies systemd, if that has
// started the process. The node depends on the reader of neither stream, and the process ignores SIGHUP and
// SIGPIPE. The process should flush stderr and exit after Run, which does not close a node that is still
// being opened. judge checks the operations that are made through the page of --web.
func Run(ctx context.Context, args []string, getenv func(string) string, stdout io.Writer, stderr *Output, judge webui.Judge) error {
	f := newFlags(stdout)
	cfg, err := f.parse(args, getenv)
	if errors.Is(err, pflag.ErrHelp) {
		return nil
	}
	switch {
	case err != nil:
		return err
	case f.health:
		return askHealth(ctx, cfg.Network, stdout)
	case f.print:
		f.logWarnings(newLogger(stderr, slog.LevelWarn))
		return f.printSettings(stdout)
	}
	detachProcess(stderr, getenv)
	cfg.Logger, cfg.DroppedLines, cfg.PageJudge = newLogger(stderr, f.logLevel), stderr.Dropped, judge
	f.logWarnings(cfg.Logger)
	cfg.AuditLogger = newLogger(stderr, slog.LevelInfo)
	cfg.OldFormat = cfg.AllowFaults && getenv(OldFormatVariable) != ""
	host := readHostMemory()
	cfg.Memory = cmp.Or(cfg.Memory, host.defaultMemory())
	collecting, stop := context.WithCancel(ctx)
	defer stop()
	tuneCollector(collecting, cfg, getenv)
	if cfg.Spans, err = openSpans(ctx, f.traceTo, cfg.Logger); err != nil {
		return err
	}
	defer shutdown(ctx, cfg.Spans)
	n, err := open(ctx, cfg)
	if n == nil {
		return err
	}
	logSettings(cfg)
	host.warnIfExceeded(cfg)
	go reportStatus(ctx, cfg.Logger, n.Health)
	go feedWatchdog(ctx, cfg.Logger, n.Health)
	defer context.AfterFunc(ctx, func() { notify(cfg.Logger, daemon.SdNotifyStopping) })()
	ended := make(chan struct{})
	announced := make(chan struct{})
	go func() {
		defer close(announced)
		select {
		case <-n.Ready():
			fmt.Fprintln(NewOutput(stdout), "ready")
			notify(cfg.Logger, daemon.SdNotifyReady)
		case <-ended:
		}
	}()
	err = n.Run(ctx)
	close(ended)
	<-announced
	return err
}

// open opens the node. It returns nil if ctx ends first: a node may wait for space on its disk, and
// that cannot be canceled. If the process ends meanwhile, the effect on the node is that of a
// crash.
func open(ctx context.Context, cfg node.Config) (*node.Node, error) {
	type opened struct {
		node *node.Node
		err  error
	}
	done := make(chan opened, 1)
	go func() {
		n, err := node.Open(cfg)
		done <- opened{n, err}
	}()
	select {
	case o := <-done:
		return o.node, o.err
	case <-ctx.Done():
		return nil, nil
	}
}

// shutdown exports the spans that are left. Errors were logged by the exporter.
func shutdown(ctx context.Context, spans sdktrace.SpanProcessor) {
	if spans == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), spansShutdown)
	defer cancel()
	_ = spans.Shutdown(ctx)
}

// logSettings logs the node's addresses, how it is protected, and its memory.
func logSettings(cfg node.Config) {
	raftLog := cmp.Or(cfg.RaftLog, "engine, catalog on boltdb")
	cfg.Logger.Info("starting", "node", cfg.Node,
		"listen", cfg.Network.Listen, "gossip", cfg.Network.Gossip, "admin", cfg.Network.Admin, "web", cfg.Network.Web, "api", cfg.Network.API, "redis", cfg.Network.Redis, "advertise", cfg.Network.Advertise, "data", cfg.Data, "join", cfg.Join,
		"tls", encryption(cfg.Network), "faults", allowed(cfg.AllowFaults), "raft_log", raftLog, "memory", format.Size(cfg.Memory))
}

func encryption(n node.Network) string {
	switch {
	case n.Certs == "":
		return "off"
	case n.AcceptPlain != "":
		return "not required of " + n.AcceptPlain
	}
	return "required"
}

func allowed(yes bool) string {
	if yes {
		return "allowed"
	}
	return "refused"
}
