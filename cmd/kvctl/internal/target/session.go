package target

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/internal/text/textfile"
	"github.com/dialkv/dialkv/store"
)

// maxContexts is the largest number of keys whose contexts a session file keeps.
const maxContexts = 100

// maxSessionFile limits the bytes of a session file. It leaves room for maxContexts keys of the largest
// size, each with a context of thousands of actors.
const maxSessionFile = 32 << 20

// Session is a client session that several commands share. It holds the session's token and the
// contexts of the keys read last, which the next write of each key needs. The zero value has no file.
type Session struct {
	path string
	live *client.Session // set by Resume

	Token    string        `json:"token"`
	Contexts []seenContext `json:"contexts,omitempty"` // most recent last
}

type seenContext struct {
	Key     string `json:"key"` // KEYSPACE/KEY
	Context string `json:"context"`
}

// OpenSession reads a session file. If it does not exist, the session is new and empty.
func OpenSession(path string) (*Session, error) {
	s := &Session{path: path}
	b, err := cli.ReadHead(path, maxSessionFile+1)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "the session cannot be read", Cause: err, Try: "--session with another file"}
	}
	if err := s.decode(b); err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: path + " is not a session file", Cause: err, Try: "--session with another file"}
	}
	return s, nil
}

// decode reads the content of a file. It refuses other JSON, which Save would overwrite. An empty file,
// as mktemp creates it, is a new session.
func (s *Session) decode(b []byte) error {
	if len(b) > maxSessionFile {
		return fmt.Errorf("it has more than %d MiB", maxSessionFile>>20)
	}
	b = textfile.Decode(b)
	if len(bytes.TrimSpace(b)) == 0 {
		return nil
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(s); err != nil {
		return err
	}
	if len(bytes.TrimSpace(b[dec.InputOffset():])) > 0 {
		return errors.New("more text follows the first JSON value")
	}
	return nil
}

// Context returns the encoded context of the key, or an empty string if the session has none.
func (s *Session) Context(key string) string {
	i := slices.IndexFunc(s.Contexts, func(c seenContext) bool { return c.Key == key })
	if i < 0 {
		return ""
	}
	return s.Contexts[i].Context
}

// Keep records the context that a read or a write of the key has returned, unless it is empty.
func (s *Session) Keep(key string, context []byte) {
	if len(context) == 0 {
		return
	}
	s.Contexts = slices.DeleteFunc(s.Contexts, func(c seenContext) bool { return c.Key == key })
	s.Contexts = append(s.Contexts, seenContext{key, replies.EncodeContext(context)})
	s.Contexts = s.Contexts[max(0, len(s.Contexts)-maxContexts):]
}

// Resume continues the session on a client. It returns an error if Save would fail, because the file
// must record everything that the session does.
func (s *Session) Resume(c *client.Client) (_ *client.Session, err error) {
	if s.path != "" {
		err = cli.CheckWritable(s.path)
	}
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "the session could not be saved to " + s.path, Cause: err, Try: "--session with a file in a writable directory"}
	}
	s.live, err = c.ResumeSession(s.Token)
	return s.live, err
}

// Save writes a session that was resumed. It replaces the file in one step, so that an interrupted
// command leaves the old one.
func (s *Session) Save() error {
	if s.Token = s.live.Token(); s.path == "" {
		return nil
	}
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(s.path, append(b, '\n'), 0o600)
}
