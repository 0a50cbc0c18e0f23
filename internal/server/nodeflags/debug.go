package nodeflags

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"strconv"
	"strings"
)

// logLevel is the flag --log-level. Its zero value is info.
type logLevel slog.Level

var logLevels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "warning": slog.LevelWarn, "error": slog.LevelError,
}

func (*logLevel) Type() string { return "level" }

func (l logLevel) String() string { return strings.ToLower(slog.Level(l).String()) }

func (l *logLevel) Set(text string) error {
	level, known := logLevels[strings.ToLower(text)]
	if !known {
		return errors.New("the levels are debug, info, warn and error")
	}
	*l = logLevel(level)
	return nil
}

// maxProfileSeconds limits the duration of a profile or a trace.
const maxProfileSeconds = 300

// profiles returns the handler of --pprof. It is not in package node, because importing net/http/pprof adds routes to
// http.DefaultServeMux, and applications import that package through clienttest.
func profiles() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if text := r.FormValue("seconds"); text != "" {
			if n, err := strconv.Atoi(text); err != nil || n < 1 || n > maxProfileSeconds {
				http.Error(w, fmt.Sprintf("seconds must be a whole number from 1 to %d", maxProfileSeconds), http.StatusBadRequest)
				return
			}
		}
		mux.ServeHTTP(w, r)
	})
}
