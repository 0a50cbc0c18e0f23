package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/store"
)

// maxContexts is the largest number of keys whose contexts a session file keeps.
const maxContexts = 100

// sessionFile is a client session that several commands share. It holds the session's token and the
// contexts of the keys read last, which the next write of each key needs.
type sessionFile struct {
	path     string
	Token    string        `json:"token"`
	Contexts []seenContext `json:"contexts,omitempty"` // most recent last
}

type seenContext struct {
	Key     string `json:"key"` // KEYSPACE/KEY
	Context string `json:"context"`
}

// openSession reads the file. If it does not exist, the session is new and empty.
func openSession(path string) (*sessionFile, error) {
	s := &sessionFile{path: path}
	b, err := os.ReadFile(path)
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

// decode reads the content of a file. It refuses other JSON, which save would overwrite. An empty file,
// as mktemp creates it, is a new session.
func (s *sessionFile) decode(b []byte) error {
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

// context returns the encoded context of the key, or an empty string if the session has none.
func (s *sessionFile) context(key string) string {
	i := slices.IndexFunc(s.Contexts, func(c seenContext) bool { return c.Key == key })
	if i < 0 {
		return ""
	}
	return s.Contexts[i].Context
}

func (s *sessionFile) keep(key string, context []byte) {
	if len(context) == 0 {
		return
	}
	s.Contexts = slices.DeleteFunc(s.Contexts, func(c seenContext) bool { return c.Key == key })
	s.Contexts = append(s.Contexts, seenContext{key, replies.EncodeContext(context)})
	s.Contexts = s.Contexts[max(0, len(s.Contexts)-maxContexts):]
}

// writable returns an error if save would fail. Commands call it first, because the file must
// record everything that the session does.
func (s *sessionFile) writable() error {
	if err := writable(s.path); err != nil {
		return &store.Error{Code: store.Invalid, Msg: "the session could not be saved to " + s.path, Cause: err, Try: "--session with a file in a writable directory"}
	}
	return nil
}

// save replaces the session file in one step, so that an interrupted command leaves the old one.
func (s *sessionFile) save(session *client.Session) error {
	s.Token = session.Token()
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("session: %w", err)
	}
	if err := atomicfile.WriteFile(s.path, append(b, '\n'), 0o600); err != nil {
		return fmt.Errorf("session: %w", err)
	}
	return nil
}

func decodeContext(text string) ([]byte, error) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--context %.40q is not a valid context", text), Cause: err, Try: "the context that kvctl get -o json printed"}
	}
	return b, nil
}
