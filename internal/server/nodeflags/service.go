package nodeflags

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// healthTimeout limits how long --health waits for an answer.
const healthTimeout = 5 * time.Second

// notify sends a state such as READY=1 to the socket in NOTIFY_SOCKET, if systemd has set one.
func notify(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("systemd could not be notified", "state", state, "error", err)
	}
}

// reportStatus keeps the line that systemctl status shows up to date, until ctx ends.
func reportStatus(ctx context.Context, log *slog.Logger, health func() gateway.Health) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	last := ""
	for range sleep.Ticks(ctx, time.Second) {
		status := "ready"
		if h := health(); !h.Ready {
			status = "not ready: " + strings.ReplaceAll(strings.Join(h.Reasons, "; "), "\n", " ")
		}
		if status != last {
			last = status
			notify(log, fmt.Sprintf("STATUS=%.500s", status)) // systemd drops long messages
		}
	}
}

// feedWatchdog sends WATCHDOG=1 twice in each interval of WATCHDOG_USEC, until ctx ends. Before
// that it asks for the node's health: if the node hangs, so does this call, and systemd restarts
// the process. A node without a majority is alive, because a restart would not help.
func feedWatchdog(ctx context.Context, log *slog.Logger, health func() gateway.Health) {
	interval, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("there is no watchdog", "error", err)
	}
	if interval <= 0 {
		return
	}
	for range sleep.Ticks(ctx, interval/2) {
		health()
		notify(log, daemon.SdNotifyWatchdog)
	}
}

// askHealth prints the health of the node that runs with these settings. It returns
// store.Unavailable if the node does not serve.
func askHealth(ctx context.Context, n node.Network, out io.Writer) error {
	host, port, err := net.SplitHostPort(n.Admin)
	if err != nil {
		return &store.Error{Code: store.Invalid, Msg: "--health needs the --admin address of the node", Cause: err, Try: "--health --admin 127.0.0.1:7402, or KV_ADMIN"}
	}
	var cfg *tls.Config
	scheme := ""
	if n.Certs != "" && !n.PlainHTTP && !loopback(host) {
		files, err := certs.Open(n.Certs)
		if err != nil {
			return err
		}
		scheme, cfg = "https://", files.Config()
	}
	if ip, err := netip.ParseAddr(cmp.Or(host, "::")); err == nil && ip.IsUnspecified() {
		host = "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	h, err := gateway.AskHealth(ctx, cfg, scheme+net.JoinHostPort(host, port))
	if err != nil {
		return &store.Error{Code: store.Unavailable, Msg: "no node responds at " + n.Admin, Cause: err}
	}
	if !h.Ready {
		return &store.Error{Code: store.Unavailable, Node: h.Node, Msg: "not ready: " + strings.Join(h.Reasons, "; ")}
	}
	_, err = fmt.Fprint(out, h)
	return err
}
