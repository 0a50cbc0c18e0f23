package nodeflags

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

// makeSpans makes spans with these names and shuts their processor down.
func makeSpans(t *testing.T, to string, log *slog.Logger, names ...string) {
	t.Helper()
	keep, err := openSpans(t.Context(), to, log)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		_, s := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(keep)).Tracer("test").Start(t.Context(), name)
		s.End()
	}
	shutdown(t.Context(), keep)
}

func TestSpansGoToAFileAsALineEach(t *testing.T) {
	name := filepath.Join(t.TempDir(), "spans.jsonl")
	makeSpans(t, name, slog.New(slog.DiscardHandler), "first", "second")
	makeSpans(t, name, slog.New(slog.DiscardHandler), "third") // of another node
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for line := range strings.Lines(string(text)) {
		var s struct{ Name string }
		if err := json.Unmarshal([]byte(line), &s); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		names = append(names, s.Name)
	}
	if got := strings.Join(names, " "); got != "first second third" {
		t.Errorf("the file has the spans %s", got)
	}
}

// Scripts read the file, so its format must not change with a library.
func TestSpanFileKeepsItsFormat(t *testing.T) {
	name := filepath.Join(t.TempDir(), "spans.jsonl")
	out, err := spanFile(name)
	if err != nil {
		t.Fatal(err)
	}
	attributes := []attribute.KeyValue{attribute.String("node", "n1")}
	span := tracetest.SpanStub{Name: "put", Attributes: attributes, Resource: resource.NewSchemaless(attributes...)}
	if err := errors.Join(out.ExportSpans(t.Context(), tracetest.SpanStubs{span}.Snapshots()), out.Shutdown(t.Context())); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(name)
	const list = `[{"Key":"node","Value":{"Type":"STRING","Value":"n1"}}]`
	for _, want := range []string{`"Name":"put"`, `"SpanContext":{"TraceID":"`, `"StartTime":"`, `"Attributes":` + list, `"Resource":` + list} {
		if !bytes.Contains(text, []byte(want)) {
			t.Errorf("the file lacks %s: %s (error: %v)", want, text, err)
		}
	}
}

func TestFullSpanFileIsLoggedOnce(t *testing.T) {
	name := filepath.Join(t.TempDir(), "spans.jsonl")
	if err := os.WriteFile(name, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(name, maxSpanFile-1); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, nil))
	keep, err := openSpans(t.Context(), name, log)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		_, s := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(keep)).Tracer("test").Start(t.Context(), "lost")
		s.End()
		if err := keep.ForceFlush(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	shutdown(t.Context(), keep)
	if info, err := os.Stat(name); err != nil || info.Size() != maxSpanFile-1 {
		t.Errorf("%v, %v", info, err)
	}
	if n := strings.Count(out.String(), "spans are lost"); n != 1 {
		t.Errorf("it was said %d times: %s", n, out.String())
	}
}

func TestSpansAreWrittenAgainAfterAFullFileIsEmptied(t *testing.T) {
	name := filepath.Join(t.TempDir(), "spans.jsonl")
	out, err := spanFile(name)
	if err != nil {
		t.Fatal(err)
	}
	exportAtSize := func(size int64, span string) error {
		if err := os.Truncate(name, size); err != nil {
			t.Fatal(err)
		}
		return out.ExportSpans(t.Context(), tracetest.SpanStubs{{Name: span}}.Snapshots())
	}
	if err := exportAtSize(maxSpanFile, "lost"); err == nil {
		t.Error("a span was added to a full file")
	}
	if err := errors.Join(exportAtSize(0, "kept"), out.Shutdown(t.Context())); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(name); !bytes.HasPrefix(text, []byte(`{"Name":"kept"`)) {
		t.Errorf("the file has %.100q (error: %v)", text, err)
	}
}

func TestSpansGoToACollector(t *testing.T) {
	got := make(chan string, 1)
	there := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r.URL.Path + " " + string(body)
	}))
	defer there.Close()
	makeSpans(t, there.URL, slog.New(slog.DiscardHandler), "a span")
	if request := <-got; !strings.HasPrefix(request, "/v1/traces ") || !strings.Contains(request, "a span") {
		t.Errorf("the collector was sent %.200q", request)
	}
}
