//go:build js && wasm

package main

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"syscall/js"
)

// worker answers the requests of the page, which arrive as messages. See web/src/try.ts for the other
// end.
type worker struct {
	clock   *clock
	handler http.Handler
}

// listen receives the messages of the page. It must be called outside of the bubble: js.FuncOf keeps the
// time of a bubble in which it is called from advancing.
func (w *worker) listen(ctx context.Context) {
	js.Global().Set("onmessage", js.FuncOf(func(_ js.Value, args []js.Value) any {
		m := args[0].Get("data")
		if speed := m.Get("speed"); speed.Truthy() {
			w.clock.speed.Store(int64(speed.Int()))
			return nil
		}
		id, method, path, body := m.Get("id").Int(), m.Get("method").String(), m.Get("path").String(), m.Get("body").String()
		w.clock.inside <- func() { go w.answer(ctx, id, method, path, body) }
		return nil
	}))
}

// answer handles a request as the server of kvctl demo does.
func (w *worker) answer(ctx context.Context, id int, method, path, body string) {
	out := &response{id: id, header: make(http.Header)}
	r, err := http.NewRequestWithContext(ctx, method, "http://localhost/"+path, strings.NewReader(body))
	if err != nil {
		http.Error(out, err.Error(), http.StatusBadRequest)
	} else {
		r.Header.Set("Content-Type", "application/json")
		w.handler.ServeHTTP(out, r)
	}
	out.send(true)
}

// response sends what a handler writes to the page, at each flush and at the end.
type response struct {
	id     int
	status int
	header http.Header
	body   bytes.Buffer
}

func (r *response) Header() http.Header { return r.header }

func (r *response) WriteHeader(status int) {
	if r.status == 0 {
		r.status = status
	}
}

func (r *response) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(b)
}

// Flush implements http.Flusher.
func (r *response) Flush() { r.send(false) }

func (r *response) send(ended bool) {
	post(map[string]any{"id": r.id, "status": r.status, "text": r.body.String(), "ended": ended})
	r.body.Reset()
}
