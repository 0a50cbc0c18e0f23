package localcluster

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/internal/text/textfile"
	"github.com/dialkv/dialkv/store"
)

// Registry records the clusters of real processes on this machine, each in a JSON file, so that one
// kvctl finds what another started. It does not record whether a process is alive: that is always
// checked with the system.
type Registry struct {
	dir string
}

// Entry is the record of a cluster.
type Entry struct {
	Name    string      `json:"name"`
	Dir     string      `json:"dir"`     // holds a directory for each node
	Founded bool        `json:"founded"` // all nodes have been ready
	Nodes   []Process   `json:"nodes"`
	Removed []string    `json:"removed,omitempty"` // names of removed nodes, which are not used again
	Faults  []link.Rule `json:"faults,omitempty"`  // link rules that were last set
	Bare    bool        `json:"bare,omitempty"`    // its nodes accept no fault rules
	Port    int         `json:"port,omitempty"`    // StartConfig.Port
	// AcceptPlain is the value of --accept-plain with which nodes start. A cluster without it has no
	// certificates.
	AcceptPlain string `json:"accept_plain,omitempty"`
}

// Process is one node of a cluster and the process that last ran it.
type Process struct {
	ID      string `json:"id"`
	Listen  string `json:"listen"`
	Gossip  string `json:"gossip"`
	Admin   string `json:"admin"`
	Web     string `json:"web,omitempty"`   // address of the page, if the node serves it
	HTTP    string `json:"http,omitempty"`  // the same for the HTTP API
	Redis   string `json:"redis,omitempty"` // the same for the Redis protocol
	Netns   string `json:"netns,omitempty"` // its network namespace, if that is not ours
	PID     int    `json:"pid"`
	Started string `json:"started"` // distinguishes the process from a later one with the same pid
	// AcceptPlain is the value with which the process was started; "" if it has no certificate.
	AcceptPlain string `json:"accept_plain,omitempty"`
	// Settings are those with which the process was started, NAME=VALUE, besides its flags.
	Settings []string `json:"settings,omitempty"`
}

// ids returns the names of the nodes, in order.
func (e Entry) ids() []string {
	ids := make([]string, len(e.Nodes))
	for i, p := range e.Nodes {
		ids[i] = p.ID
	}
	return ids
}

// node returns the node's record in the entry, or Invalid.
func (e *Entry) node(id string) (*Process, error) {
	for i := range e.Nodes {
		if e.Nodes[i].ID == id {
			return &e.Nodes[i], nil
		}
	}
	return nil, &store.Error{
		Code: store.Invalid,
		Msg:  fmt.Sprintf("cluster %s has no node %q", e.Name, id),
		Try:  "one of " + strings.Join(e.ids(), ", "),
	}
}

// Home returns the directory in which kvctl keeps the state of this user: $KV_HOME, or dialkv in
// $XDG_STATE_HOME, or ~/.local/state/dialkv. On Windows ~ is %USERPROFILE%. getenv is os.Getenv.
func Home(getenv func(string) string) (string, error) {
	dir := getenv("KV_HOME")
	if dir == "" {
		state := getenv("XDG_STATE_HOME")
		if state == "" {
			home := cmp.Or(getenv("HOME"), getenv("USERPROFILE"))
			if home == "" {
				return "", &store.Error{Code: store.Invalid, Msg: "there is no home directory to keep clusters in", Try: "KV_HOME=DIR"}
			}
			state = filepath.Join(home, ".local", "state")
		}
		dir = filepath.Join(state, "dialkv")
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("localcluster: registry: %w", err)
	}
	return dir, nil
}

// OpenRegistry returns the registry of this user, which is in Home.
func OpenRegistry(getenv func(string) string) (*Registry, error) {
	dir, err := Home(getenv)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(dir, "clusters"), 0o700); err != nil {
		return nil, fmt.Errorf("localcluster: registry: %w", err)
	}
	return &Registry{dir: dir}, nil
}

// DataDir returns the default directory of a cluster.
func (r *Registry) DataDir(name string) string { return filepath.Join(r.dir, "data", name) }

func (r *Registry) file(name string) string {
	return filepath.Join(r.dir, "clusters", name+".json")
}

// Entry returns the entry of a cluster, or NotFound.
func (r *Registry) Entry(name string) (Entry, error) {
	if err := contract.CheckName("cluster", name); err != nil {
		return Entry{}, err
	}
	e, err := r.read(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, store.AlreadyExists) {
		return Entry{}, r.unknown(name)
	}
	return e, err
}

// RunningAt returns the name of the cluster that has a running node at one of the addresses, or "" if there is none.
func (r *Registry) RunningAt(addresses []string) string {
	names, _ := r.Names() // after an error there are none
	for _, name := range names {
		e, err := r.Entry(name)
		if err == nil && slices.ContainsFunc(e.Nodes, func(n Process) bool { return slices.Contains(addresses, n.Listen) && n.alive() }) {
			return name
		}
	}
	return ""
}

func (r *Registry) unknown(name string) error {
	e := &store.Error{Code: store.NotFound, Msg: fmt.Sprintf("there is no cluster %q", name), Try: "kvctl cluster start --name " + name}
	if names, err := r.Names(); err == nil && len(names) > 0 {
		e.Try = "kvctl use " + strings.Join(names, ", or ")
	}
	return e
}

func readEntry(path string) (Entry, error) {
	b, err := atomicfile.ReadFile(path)
	if err != nil {
		return Entry{}, fmt.Errorf("localcluster: %w", err)
	}
	var e Entry
	if err := json.Unmarshal(textfile.Decode(b), &e); err != nil {
		return Entry{}, &store.Error{
			Code: store.Corrupt, Msg: path + " cannot be read", Cause: err,
			Try: "move it away, stop the processes of the cluster's nodes, and kvctl cluster start --dir DIR",
		}
	}
	return e, nil
}

// Names returns the names of the clusters, in order.
func (r *Registry) Names() ([]string, error) {
	files, err := os.ReadDir(filepath.Join(r.dir, "clusters"))
	if err != nil {
		return nil, fmt.Errorf("localcluster: registry: %w", err)
	}
	names := []string{}
	for _, file := range files {
		if name, ok := strings.CutSuffix(file.Name(), ".json"); ok {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// Current returns the cluster that commands use if they name none, or "".
func (r *Registry) Current() string {
	b, err := atomicfile.ReadFile(filepath.Join(r.dir, "current"))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(textfile.Decode(b)))
}

// Use makes a cluster the current one.
func (r *Registry) Use(name string) error {
	if _, err := r.Entry(name); err != nil {
		return err
	}
	return replaceFile(filepath.Join(r.dir, "current"), []byte(name+"\n"))
}

// update changes the entry of a cluster while it holds the registry's lock. A new entry has only
// its name. If change returns an error, nothing is written.
func (r *Registry) update(name string, change func(*Entry) error) error {
	unlock, err := lockFile(filepath.Join(r.dir, "lock"))
	if err != nil {
		return fmt.Errorf("localcluster: registry: %w", err)
	}
	defer unlock()
	e, err := r.read(name)
	if errors.Is(err, fs.ErrNotExist) {
		e, err = Entry{Name: name}, nil
	}
	if err != nil {
		return err
	}
	if err := change(&e); err != nil {
		return err
	}
	return writeEntry(r.file(name), e)
}

func writeEntry(path string, e Entry) error {
	b, err := json.MarshalIndent(e, "", "  ")
	if err != nil {
		return fmt.Errorf("localcluster: %w", err)
	}
	return replaceFile(path, append(b, '\n'))
}

// forget removes the entry of a cluster; its data stays.
func (r *Registry) forget(name string) error {
	if r.Current() == name {
		if err := os.Remove(filepath.Join(r.dir, "current")); err != nil {
			return fmt.Errorf("localcluster: registry: %w", err)
		}
	}
	if err := os.Remove(r.file(name)); err != nil {
		return fmt.Errorf("localcluster: registry: %w", err)
	}
	return nil
}

// replaceFile writes a file atomically: a reader sees the old content or the new.
func replaceFile(path string, b []byte) error {
	if err := atomicfile.WriteFile(path, b, 0o600); err != nil {
		return fmt.Errorf("localcluster: %w", err)
	}
	return nil
}
