package nodeflags

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/dialkv/dialkv/store"
)

const (
	// spansEvery is how often spans are written or sent.
	spansEvery = time.Second
	// spansShutdown limits how long the last spans may take after the node has ended.
	spansShutdown = 2 * time.Second
	// maxSpanFile is the largest size of a file of spans.
	maxSpanFile = 256 << 20
)

// openSpans returns a processor that writes a node's spans to a file, one JSON object a line. If to
// is a URL, it sends them to a collector instead, with OTLP over HTTP. openSpans returns nil if to
// is "". The caller shuts the processor down.
func openSpans(ctx context.Context, to string, log *slog.Logger) (sdktrace.SpanProcessor, error) {
	var out sdktrace.SpanExporter
	var err error
	switch {
	case to == "":
		return nil, nil
	case strings.Contains(to, "://"):
		out, err = collector(ctx, to)
	default:
		out, err = spanFile(to)
	}
	if err != nil {
		return nil, err
	}
	return sdktrace.NewBatchSpanProcessor(&reported{SpanExporter: out, to: to, log: log}, sdktrace.WithBatchTimeout(spansEvery)), nil
}

func collector(ctx context.Context, to string) (sdktrace.SpanExporter, error) {
	u, err := url.Parse(to)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--trace-to %.80q is not an http or https URL", to), Cause: err, Try: "--trace-to http://127.0.0.1:4318, or a file"}
	}
	if strings.Trim(u.Path, "/") == "" {
		u.Path = "/v1/traces" // the default path of OTLP
	}
	return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
}

// spanFile returns an exporter that appends to a file. Several nodes of a machine may share the
// file, because each span is a single write.
func spanFile(name string) (sdktrace.SpanExporter, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "--trace-to cannot be written", Cause: err, Try: "a file in an existing directory, or http://HOST:4318"}
	}
	return fileExporter{f}, nil
}

// fileExporter takes the place of OpenTelemetry's stdouttrace, whose format changes between releases.
type fileExporter struct{ file *os.File }

// ExportSpans writes a line for each span.
func (e fileExporter) ExportSpans(_ context.Context, spans []sdktrace.ReadOnlySpan) (err error) {
	for _, span := range spans {
		err = cmp.Or(e.appendSpan(span), err)
	}
	return err
}

// appendSpan writes one line, unless the file would grow beyond maxSpanFile.
func (e fileExporter) appendSpan(span sdktrace.ReadOnlySpan) error {
	line, err := json.Marshal(tracetest.SpanStubFromReadOnlySpan(span))
	if err != nil {
		return err
	}
	line = append(line, '\n')
	info, err := e.file.Stat()
	if err != nil {
		return err
	}
	if info.Size()+int64(len(line)) > maxSpanFile {
		return fmt.Errorf("%s has reached its limit of %d bytes", e.file.Name(), maxSpanFile)
	}
	_, err = e.file.Write(line)
	return err
}

// Shutdown closes the file.
func (e fileExporter) Shutdown(context.Context) error { return e.file.Close() }

// reported logs when exports begin to fail and when they succeed again, once each. A failed export
// affects nothing but its spans.
type reported struct {
	sdktrace.SpanExporter
	to   string
	log  *slog.Logger
	lost atomic.Bool
}

// ExportSpans exports the spans and always returns nil.
func (r *reported) ExportSpans(ctx context.Context, list []sdktrace.ReadOnlySpan) error {
	err := r.SpanExporter.ExportSpans(ctx, list)
	switch {
	case err != nil && !r.lost.Swap(true):
		r.log.Warn("spans are lost", "to", r.to, "error", err)
	case err == nil && r.lost.Swap(false):
		r.log.Info("spans are exported again", "to", r.to)
	}
	return nil
}
