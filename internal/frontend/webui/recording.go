package webui

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// recording holds the changes and operations done by hand, with their results, as the steps of an
// experiment that repeats them.
type recording struct {
	mu        sync.Mutex
	began     *state // state before the first step, or nil if there was no poll yet
	steps     []string
	ended     time.Time // when the last step was answered
	written   map[keyRef]map[string]bool
	spaces    map[string]shard.Keyspace
	converged map[string]bool   // ap keyspaces whose replicas have agreed since the last change
	undo      map[string]string // by node, the command that reverts the last kill or pause

	rules    []link.Rule        // in force after the steps
	skewMS   map[string]float64 // by node, after the steps
	compared time.Time          // the steps include all faults before this time
	changing map[string]int     // calls of beginChange that have not ended
}

// maxRecorded is the number of steps that are recorded. It is below the limit for an experiment,
// because experiment adds steps.
const maxRecorded = 180

// maxPause limits the recorded time between two steps. It is long enough for an election and for
// replicas to converge.
const maxPause = 3 * time.Second

func newRecording() *recording {
	return &recording{
		written: make(map[keyRef]map[string]bool), spaces: make(map[string]shard.Keyspace), converged: make(map[string]bool), undo: make(map[string]string),
		skewMS: make(map[string]float64), compared: time.Now(), changing: make(map[string]int),
	}
}

// recordingState describes the recording to browsers.
type recordingState struct {
	Steps int `json:"steps"`
	Most  int `json:"most"`
}

func (r *recording) state() recordingState {
	r.mu.Lock()
	defer r.mu.Unlock()
	return recordingState{len(r.steps), maxRecorded}
}

// addLinksAction records a change of links that has led to the rules.
func (r *recording) addLinksAction(before *state, began time.Time, in linksRequest, rules []link.Rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rules = rules
	r.addAction(before, began, strings.TrimSpace(in.Do+" "+in.What), in.Do, in.arguments())
}

// addAction records a change of links or of a node. The caller holds r.mu.
func (r *recording) addAction(before *state, began time.Time, name, function string, arguments yamlMap) {
	clear(r.converged)
	r.addStep(before, began, yamlMap{{"type", "action"}, {"name", name}, {"provider", provider(function, arguments)}})
}

// addNodeAction records a change of a node, and the command that reverts it.
func (r *recording) addNodeAction(before *state, began time.Time, in nodeRequest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addNodeStep(before, began, in)
}

// addNodeStep is like addNodeAction. The caller holds r.mu.
func (r *recording) addNodeStep(before *state, began time.Time, in nodeRequest) {
	arguments := yamlMap{{"node", in.Node}}
	name := in.Do + " " + in.Node
	if in.Do == "skew" {
		r.skewMS[in.Node] = in.SkewMS
		ahead := time.Duration(in.SkewMS * float64(time.Millisecond))
		arguments = append(arguments, yamlField{"ahead", ahead.String()})
		name = fmt.Sprintf("the clock of %s is %v ahead", in.Node, ahead)
	}
	r.addAction(before, began, name, in.Do, arguments)
	switch back := map[string]string{"kill": "restart", "pause": "resume"}[in.Do]; {
	case back != "":
		r.undo[in.Node] = back
	case in.Do != "skew":
		delete(r.undo, in.Node)
	}
}

// addOperation records a read or a write with its result. It first adds a step that waits for
// convergence if the replicas of an ap keyspace agreed before a read.
func (r *recording) addOperation(before *state, began time.Time, o *op, reply opReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.spaces[o.keyspace.Name] = o.keyspace
	key := keyRef{o.in.Keyspace, o.in.Key}
	if r.written[key] == nil {
		r.written[key] = make(map[string]bool)
	}
	if o.in.Do == "put" {
		r.written[key][o.in.Value] = true
	}
	if o.in.Do != "get" {
		clear(r.converged)
	} else if !r.converged[o.keyspace.Name] && before.agreed(o.keyspace.Name, r.ended) {
		r.converged[o.keyspace.Name] = true
		r.addStep(before, began, yamlMap{
			{"type", "probe"}, {"name", o.keyspace.Name + " agrees"}, {"provider", provider("converged", yamlMap{{"keyspace", o.keyspace.Name}})}, {"tolerance", true},
		})
		began = r.ended
	}
	name := o.in.Do + " " + shorten(o.in.Keyspace+"/"+o.in.Key)
	if o.in.At != "" {
		name += " at " + o.in.At
	}
	r.addStep(before, began, yamlMap{
		{"type", "probe"}, {"name", escapeSettings(name)}, {"provider", provider(o.in.Do, o.arguments(reply))}, {"tolerance", r.expected(o, reply)},
	})
}

// addStep records a step, and the pause since the previous one.
func (r *recording) addStep(before *state, began time.Time, step yamlMap) {
	if len(r.steps) == 0 {
		r.began = before
	} else if pause := began.Sub(r.ended).Round(100 * time.Millisecond); pause > 0 {
		step = append(step, yamlField{"pauses", yamlMap{{"before", min(pause, maxPause).String()}}})
	}
	if len(r.steps) < maxRecorded {
		r.steps = append(r.steps, yamlFlow(step))
	}
	r.ended = time.Now()
}

func provider(function string, arguments yamlMap) yamlMap {
	p := yamlMap{{"type", "kv"}, {"func", function}}
	if len(arguments) > 0 {
		p = append(p, yamlField{"arguments", arguments})
	}
	return p
}

// arguments returns the arguments of the experiment function that repeats the operation.
func (o *op) arguments(reply opReply) yamlMap {
	in := o.in
	a := yamlMap{{"key", escapeSettings(in.Keyspace + "/" + in.Key)}, {"session", in.Client}}
	if in.At != "" {
		a = append(a, yamlField{"at", in.At})
	}
	if in.Do == "put" {
		a = append(a, yamlField{"value", escapeSettings(historyValue([]byte(in.Value)))})
	}
	if in.Level != "" {
		a = append(a, yamlField{"level", in.Level})
	}
	if in.W != "" {
		a = append(a, yamlField{"w", in.W})
	}
	if in.Blind {
		a = append(a, yamlField{"blind", true})
	}
	if in.Context != "" {
		a = append(a, yamlField{"after-read", true})
	}
	if reply.Outcome == store.OK { // leaves time for a slower machine
		return append(a, yamlField{"timeout", maxTimeout.String()})
	}
	return append(a, yamlField{"timeout", o.timeout.String()})
}

// expected returns the tolerance for the result of a step. It omits the values of a read if another
// client wrote one of them, because the recording does not contain that write.
func (r *recording) expected(o *op, reply opReply) yamlMap {
	if reply.Outcome != store.OK {
		return yamlMap{{"outcome", []string{string(store.Failed), string(store.Unclear)}}}
	}
	held := yamlMap{{"outcome", string(store.OK)}}
	if o.in.Do != "get" {
		return held
	}
	values := []string{}
	for _, v := range o.valuesRead {
		if !r.written[keyRef{o.in.Keyspace, o.in.Key}][string(v)] {
			return held
		}
		values = append(values, escapeSettings(historyValue(v)))
	}
	if len(values) == 0 {
		return append(held, yamlField{"found", false})
	}
	return append(held, yamlField{"values", values})
}

// escapeSettings changes "${" in s, because an experiment would replace ${name} with a setting.
func escapeSettings(s string) string { return strings.ReplaceAll(s, "${", "$ {") }

// checkPlayable returns an error if an experiment cannot have these nodes.
func checkPlayable(nodes []string) error {
	for i, name := range nodes {
		if name != "n"+strconv.Itoa(i+1) || i >= 7 {
			return &store.Error{Code: store.Unsupported, Msg: "an experiment has nodes n1 to n7, and this cluster has " + name, Try: "recording in the web UI of kvctl demo"}
		}
	}
	return nil
}

// experiment returns the recording as a YAML file for kvctl lab run. It fails if the recording is
// empty or the nodes are not those of an experiment.
func (r *recording) experiment(nodes []string) (string, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := checkPlayable(nodes); err != nil {
		return "", err
	}
	if len(r.steps) == 0 {
		return "", &store.Error{Code: store.NotFound, Msg: "there is nothing to save yet", Try: "again after you have cut a link or written a value"}
	}
	var out strings.Builder
	writeLine := func(format string, args ...any) { fmt.Fprintf(&out, format+"\n", args...) }
	writeLine("# Actions and results recorded in the web UI. To replay them:")
	writeLine("#   kvctl lab run FILE")
	writeLine("version: 1.0.0")
	writeLine("title: %s", yamlQuoted("Done by hand, "+r.ended.Format("2006-01-02 15:04")))
	writeLine("description: %s", yamlQuoted("Recorded in the web UI. Each operation must return the recorded result."+r.omissions()))
	writeLine("tags: [recorded]")
	writeLine("cluster: %s", yamlFlow(yamlMap{{"nodes", len(nodes)}, {"keyspaces", r.keyspaces()}}))
	writeLine("steady-state-hypothesis:")
	writeLine("  title: all nodes are ready")
	writeLine("  probes:")
	writeLine("    - {type: probe, name: all nodes ready, provider: {type: kv, func: ready}, tolerance: true}")
	writeLine("runtime: {hypothesis: {strategy: before-method-only}}")
	writeLine("method:")
	for _, step := range append(r.leaderSteps(), r.steps...) {
		writeLine("  - %s", step)
	}
	writeLine("rollbacks:")
	writeLine("  - {type: action, name: heal at the end, provider: {type: kv, func: heal}}")
	for _, node := range sortedKeys(r.undo) {
		back := r.undo[node]
		writeLine("  - %s", yamlFlow(yamlMap{{"type", "action"}, {"name", back + " " + node + " at the end"}, {"provider", provider(back, yamlMap{{"node", node}})}}))
	}
	return out.String(), nil
}

// omissions returns sentences about the events that the recording lacks.
func (r *recording) omissions() string {
	text := " Reads, writes and leader transfers of kvctl and other clients are not recorded."
	if r.began != nil && r.began.From != "" {
		text += " Neither are stopped nodes, which " + r.began.From + " cannot tell from partitioned ones."
	}
	if len(r.steps) == maxRecorded {
		text += fmt.Sprintf(" The recording stopped at its limit of %d steps.", maxRecorded)
	}
	return text
}

func (r *recording) keyspaces() (list []yamlMap) {
	for _, name := range sortedKeys(r.spaces) {
		k := r.spaces[name]
		f := yamlMap{{"name", name}, {"mode", k.Mode.String()}, {"replicas", len(k.Members(0))}, {"groups", int(k.Groups)}}
		if k.Mode == store.AP {
			f = append(f, yamlField{"conflict", k.Policy.String()}, yamlField{"durability", k.Durability.String()})
			if k.W != store.WDefault {
				f = append(f, yamlField{"w", k.W.String()})
			}
		}
		list = append(list, f)
	}
	return list
}

// leaderSteps returns steps that restore the leaders of the time when the recording began. After a
// cut, the side that can write at first depends on them.
func (r *recording) leaderSteps() (steps []string) {
	if r.began == nil {
		return nil
	}
	for _, k := range r.began.Keyspaces {
		if _, used := r.spaces[k.Name]; !used || k.Mode != store.CP.String() || len(k.Groups) != 1 || k.Groups[0].Leader == "" {
			continue
		}
		to := k.Groups[0].Leader
		steps = append(steps, yamlFlow(yamlMap{
			{"type", "action"}, {"name", to + " leads " + k.Name}, {"provider", provider("transfer-leader", yamlMap{{"keyspace", k.Name}, {"to", to}})},
		}))
	}
	return steps
}

// agreed reports whether a poll after the given time found that all replicas of an ap keyspace hold
// the same values. The result of a read is then reproducible.
func (s *state) agreed(keyspace string, after time.Time) bool {
	return s != nil && s.at.After(after) && s.problem() == "" && slices.ContainsFunc(s.Keyspaces, func(k keyspaceState) bool {
		return k.Name == keyspace && k.Mode == store.AP.String() && k.Differ == 0 && !k.Partly
	})
}

// problem describes what is wrong with the cluster, or returns "". A recording that began with a
// problem would not reproduce it.
func (s *state) problem() string {
	if s.Net != "" {
		return "some links have faults"
	}
	for _, n := range s.Nodes {
		switch {
		case n.State == "unreachable":
			return n.ID + " is not responding"
		case n.SkewMS != 0:
			return "the clock of " + n.ID + " is wrong"
		}
	}
	return ""
}

// updateRecording changes the recording, and publishes its length if the cluster allows
// experiments.
func (p *Page) updateRecording(add func(*recording)) {
	r := p.recording.Load()
	add(r)
	if checkPlayable(p.cfg.Cluster.Nodes()) == nil {
		p.broker.setTopic("record", r.state())
	}
}

// beginRecord starts an empty recording. It fails if the cluster has a problem.
func (p *Page) beginRecord(*http.Request, struct{}) (any, error) {
	if s := p.lastState.Load(); s != nil && s.problem() != "" {
		return nil, &store.Error{Code: store.Invalid, Msg: "a recording must begin on a healthy cluster, but " + s.problem(), Try: "again after Heal all"}
	}
	p.recording.Store(newRecording())
	p.updateRecording(func(*recording) {})
	return struct{}{}, nil
}

// saveRecord responds with the recording as a file.
func (p *Page) saveRecord(w http.ResponseWriter, r *http.Request) {
	p.syncRecording(r.Context())
	text, err := p.recording.Load().experiment(p.cfg.Cluster.Nodes())
	if err != nil {
		writeError(w, statusOf(err), err)
		return
	}
	w.Header().Set("Content-Type", "application/yaml")
	w.Header().Set("Content-Disposition", `attachment; filename="by-hand.yaml"`)
	_, _ = io.WriteString(w, text) // the browser has disconnected
}
