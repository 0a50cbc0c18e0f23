package lab

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
)

// maxAnswer is the number of bytes that are kept of an HTTP body, and of the output of a program.
const maxAnswer = 1 << 20

// httpProvider makes an HTTP request. The answer has the fields status, headers and body. As in the
// Chaos Toolkit, the body is parsed only if its content type is exactly application/json. With a
// charset it stays a text, in which patterns can be searched.
type httpProvider struct {
	document map[string]any
	secrets  []string // the groups of secrets it may use; nil means all
}

func (p *httpProvider) do(ctx context.Context, r *run) (any, error) {
	d, ctx, cancel, err := r.prepare(ctx, p.document, p.secrets)
	if err != nil {
		return nil, err
	}
	defer cancel()
	request, err := newRequest(ctx, d)
	if err != nil {
		return nil, err
	}
	c := &http.Client{}
	if d["verify_tls"] == false {
		transport := http.DefaultTransport.(*http.Transport).Clone()
		transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} // #nosec G402 -- the experiment says so
		defer transport.CloseIdleConnections()
		c.Transport = transport
	}
	retries, _ := canonical(d["max_retries"]).(float64)
	response, err := sendWithRetries(c, request, retries)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	return answerOf(response, d["expected_status"])
}

// sendWithRetries sends the request and retries only if no connection could be made. A server that
// has received the request may already have acted on it.
func sendWithRetries(c *http.Client, request *http.Request, retries float64) (*http.Response, error) {
	for ; ; retries-- {
		response, err := c.Do(request)
		var failed *net.OpError
		if retries <= 0 || request.Context().Err() != nil || !errors.As(err, &failed) || failed.Op != "dial" {
			return response, err
		}
	}
}

// newRequest builds the request. A GET has the arguments in its query. Other methods have them in
// the body: a text as it is, a mapping as JSON if the Content-Type header asks for it, or else as a
// form.
func newRequest(ctx context.Context, d map[string]any) (*http.Request, error) {
	method, _ := d["method"].(string)
	method = strings.ToUpper(cmp.Or(method, http.MethodGet))
	headers := http.Header{}
	if given, ok := d["headers"].(map[string]any); ok {
		for name, v := range given {
			headers.Set(name, textOf(v))
		}
	}
	address, body := textOf(d["url"]), formOf(d["arguments"])
	_, text := d["arguments"].(string)
	switch {
	case method == http.MethodGet && body != "":
		join := "?"
		if strings.Contains(address, "?") {
			join = "&"
		}
		address, body = address+join+body, ""
	case text || d["arguments"] == nil || method == http.MethodGet:
	case strings.Contains(headers.Get("Content-Type"), "json"):
		b, err := json.Marshal(d["arguments"])
		if err != nil {
			return nil, err
		}
		body = string(b)
	case headers.Get("Content-Type") == "":
		headers.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	request, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header = headers
	if host := headers.Get("Host"); host != "" {
		request.Host = host // net/http ignores a Host header in Header
	}
	return request, nil
}

// formOf returns a text unchanged, and a mapping encoded as a form. A list becomes several fields
// with the same name.
func formOf(arguments any) string {
	if text, ok := arguments.(string); ok {
		return text
	}
	form := url.Values{}
	fields, _ := arguments.(map[string]any)
	for name, v := range fields {
		several, ok := v.([]any)
		if !ok {
			several = []any{v}
		}
		for _, one := range several {
			if one != nil {
				form.Add(name, textOf(one))
			}
		}
	}
	return form.Encode()
}

func answerOf(response *http.Response, expected any) (any, error) {
	text, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if err != nil {
		return nil, err
	}
	var body any = string(text)
	var parsed any
	if response.Header.Get("Content-Type") == "application/json" && json.Unmarshal(text, &parsed) == nil {
		body = parsed
	}
	headers := map[string]any{}
	for name, values := range response.Header {
		headers[name] = strings.Join(values, ", ") // RFC 9110, section 5.3
	}
	answer := map[string]any{"status": response.StatusCode, "headers": headers, "body": body}
	if expected != nil && !hasStatus(expected, response.StatusCode) {
		return answer, fmt.Errorf("got status %d, expected %v", response.StatusCode, expected)
	}
	return answer, nil
}

func hasStatus(expected any, status int) bool {
	if list, ok := expected.([]any); ok {
		return slices.Contains(list, any(status))
	}
	return expected == any(status)
}

// processProvider runs a program. The answer has the fields status, stdout and stderr.
type processProvider struct {
	name     string
	document map[string]any
	secrets  []string // the groups of secrets it may use; nil means all
}

func (p *processProvider) do(ctx context.Context, r *run) (any, error) {
	d, ctx, cancel, err := r.prepare(ctx, p.document, p.secrets)
	if err != nil {
		return nil, err
	}
	defer cancel()
	path, arguments, err := commandLine(textOf(d["path"]), d["arguments"])
	if err != nil {
		return nil, err
	}
	var stdout, stderr limitedBuffer
	cmd := exec.CommandContext(ctx, path, arguments...) // #nosec G204 -- running it is what the experiment is for
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
	err = cmd.Run()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return nil, contract.Expired(ctx, p.name)
	case err != nil && !errors.As(err, &exit):
		return nil, err
	}
	return map[string]any{"status": cmd.ProcessState.ExitCode(), "stdout": stdout.String(), "stderr": stderr.String()}, nil
}

// commandLine returns the program and its arguments. Empty elements of a list of arguments are left
// out. Arguments that are a text are passed to a shell, so they may contain pipes and redirections.
func commandLine(path string, arguments any) (string, []string, error) {
	if below, ok := strings.CutPrefix(path, "~/"); ok {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", nil, err
		}
		path = filepath.Join(home, below)
	}
	path, err := exec.LookPath(path)
	if err != nil {
		return "", nil, err
	}
	switch v := arguments.(type) {
	case nil:
		return path, nil, nil
	case string:
		if _, err := exec.LookPath("sh"); err != nil {
			return "", nil, fmt.Errorf("arguments in one string need the shell sh; write them as a list instead: %w", err)
		}
		return "sh", []string{"-c", `"$0" ` + v, path}, nil
	case []any:
		var words []string
		for _, word := range v {
			if word != nil && word != "" {
				words = append(words, textOf(word))
			}
		}
		return path, words, nil
	}
	return "", nil, fmt.Errorf("arguments must be a string, a list or a mapping, not %v", arguments)
}

// prepare returns the document of a provider with placeholders replaced, and a context with its
// timeout.
func (r *run) prepare(ctx context.Context, document map[string]any, secrets []string) (map[string]any, context.Context, context.CancelFunc, error) {
	d, err := r.fillDocument(document, secrets)
	if err != nil {
		return nil, nil, nil, err
	}
	ctx, cancel, err := withTimeout(ctx, d["timeout"])
	return d, ctx, cancel, err
}

// withTimeout returns a context for one request or program. timeout is in seconds. For a request it
// may be a pair, whose second value limits the time for the answer. Without a timeout the limit is
// maxWait: the Chaos Toolkit would wait forever, and its experiments may run a load generator as
// one long process.
func withTimeout(ctx context.Context, timeout any) (context.Context, context.CancelFunc, error) {
	d := maxWait
	if pair, ok := timeout.([]any); ok && len(pair) == 2 {
		timeout = pair[1]
	}
	if timeout != nil {
		var err error
		if d, err = parseTime(unquoted(timeout)); err != nil || d <= 0 || d > maxWait {
			return nil, nil, fmt.Errorf("timeout must be above 0 and at most %v, not %v", maxWait, timeout)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, d)
	return ctx, cancel, nil
}

// limitedBuffer is a buffer that keeps the first maxAnswer bytes and drops the rest.
type limitedBuffer struct{ bytes.Buffer }

func (l *limitedBuffer) Write(b []byte) (int, error) {
	if room := maxAnswer - l.Len(); room > 0 {
		l.Buffer.Write(b[:min(len(b), room)])
	}
	return len(b), nil
}
