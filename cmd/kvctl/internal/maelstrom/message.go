package maelstrom

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/dialkv/dialkv/internal/text/textfile"
	"github.com/dialkv/dialkv/store"
)

// MaxLine is the largest size of a message, in bytes.
const MaxLine = 1 << 20

// message is one line of the protocol.
type message struct {
	Src  string          `json:"src"`
	Dest string          `json:"dest"`
	Body json.RawMessage `json:"body"`
}

// head has the fields that every body may have.
type head struct {
	Type  string `json:"type"`
	MsgID *int64 `json:"msg_id,omitempty"`
}

// frameBody carries a message from one replica to another.
type frameBody struct {
	Type string `json:"type"`
	Data []byte `json:"data"` // base64
}

const frameType = "frame"

// answer is the body of a reply: its type and the fields of that type. Maelstrom refuses other
// fields.
type answer map[string]any

// The error codes of Maelstrom that are used here.
const (
	codeNotSupported = 10 // definite, like all codes except codeCrash
	codeUnavailable  = 11
	codeMalformed    = 12
	codeCrash        = 13 // indefinite: the request may have been applied
	codeAbort        = 14
	codeNoKey        = 20
	codePrecondition = 22
)

func failure(code int, text string) answer {
	return answer{"type": "error", "code": code, "text": text}
}

// failed returns the reply for a request that failed with err. A request that may have been applied
// never gets a definite code.
func failed(err error) answer {
	e := store.AsError(err)
	code := codeAbort
	switch {
	case e.MaybeApplied():
		code = codeCrash
	case e.Code == store.NotFound:
		code = codeNoKey
	case e.Code == store.Conflict:
		code = codePrecondition
	case e.Code == store.Unsupported || e.Code == store.LevelUnsupported:
		code = codeNotSupported
	case e.Code == store.Invalid || e.Code == store.TooLarge:
		code = codeMalformed
	case e.Retryable():
		code = codeUnavailable
	}
	return failure(code, e.Error())
}

// writer writes messages, each as a whole line.
type writer struct {
	mu  sync.Mutex // held while a line is written
	out io.Writer
	err error
}

func (w *writer) write(src, dest string, body any) {
	b, err := json.Marshal(body)
	if err == nil {
		b, err = json.Marshal(message{src, dest, b})
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return
	}
	if err == nil {
		_, err = w.out.Write(append(b, '\n'))
	}
	w.err = err // the reader has gone, and the input will end too
}

// read calls take with each message until the input ends, and then returns nil. It calls bad for a
// line that is not a message, and continues. A line of more than MaxLine bytes is TooLarge.
func read(in io.Reader, take func(message), bad func(error)) error {
	lines := bufio.NewScanner(textfile.NewReader(in))
	lines.Buffer(nil, MaxLine)
	for lines.Scan() {
		var m message
		if err := json.Unmarshal(lines.Bytes(), &m); err != nil {
			bad(fmt.Errorf("a line is not a valid message: %w", err))
			continue
		}
		take(m)
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("a message has more than %d bytes, which is the limit", MaxLine), Try: "smaller values"}
	}
	return lines.Err()
}
