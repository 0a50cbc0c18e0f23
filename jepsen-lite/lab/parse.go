package lab

import (
	"fmt"
	"regexp"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/internal/yamlfile"
	"github.com/dialkv/dialkv/store"
)

// Parse reads an experiment in YAML or JSON. name is the file's name in error messages. If the file
// is not valid, the error is Invalid and lists every mistake with its line.
func Parse(name string, data []byte) (*Experiment, error) {
	root, err := document(name, data)
	if err != nil {
		return nil, err
	}
	r := &reader{file: name, named: map[string]*Activity{}, malformed: map[*yaml.Node]bool{}}
	root, ok := r.resolve(root, 0)
	if !ok {
		return nil, r.err()
	}
	r.expandShortForms(root)
	e := r.experiment(root)
	if err := r.err(); err != nil {
		return nil, err
	}
	r.findWarnings(e)
	e.Warnings = r.warnings
	return e, nil
}

// proseWords are the fields that are only shown.
var proseWords = []string{
	"title", "description", "tags", "remember", "reach", "name", "say", "ask", "choices", "answer", "why",
}

// document returns the only YAML document of a file.
func document(name string, data []byte) (*yaml.Node, error) {
	file := yamlfile.File{Name: name, Op: "lab", Try: "kvctl lab new, which writes a file to begin with", Prose: proseWords}
	invalid := func(format string, args ...any) error {
		return &store.Error{Code: store.Invalid, Op: file.Op, Msg: name + ": " + fmt.Sprintf(format, args...), Try: file.Try}
	}
	if len(data) > MaxFile {
		return nil, invalid("the file has %d bytes; at most %d are allowed", len(data), MaxFile)
	}
	doc, err := file.Parse(data)
	if err == nil && doc.Root == nil {
		return nil, invalid("the file is empty")
	}
	return doc.Root, err
}

func (r *reader) experiment(n *yaml.Node) *Experiment {
	e := &Experiment{Name: r.file, strategy: strategies{"default", "default"}, configuration: map[string]setting{}, secrets: map[string]map[string]setting{}}
	given := map[string]*yaml.Node{}
	for _, f := range r.fields(n, "an experiment", rootWords) {
		given[f.name] = f.value
	}
	for _, word := range rootWords { // in this order, so the method can refer to probes of the hypothesis
		if v := given[word]; v != nil {
			r.root(e, word, v)
		}
	}
	for _, word := range []string{"title", "description", "method"} {
		if given[word] == nil {
			r.missingf(n, "an experiment needs a %s", word)
		}
	}
	r.resolveRefs()
	e.predictions(r.checkConditions)
	if e.Needs == nil {
		e.forEach(func(a *Activity) {
			if _, ok := a.provider.(*kvProvider); ok {
				r.missingf(n, "%q uses the provider kv, which needs a cluster; add the field cluster to the experiment", a.Name)
			}
		})
	}
	e.document = r.plain(n)
	return e
}

// forEach calls f with every activity.
func (e *Experiment) forEach(f func(*Activity)) {
	if e.Hypothesis != nil {
		for _, a := range e.Hypothesis.Probes {
			f(a)
		}
	}
	for _, s := range e.Method {
		if s.Activity != nil {
			f(s.Activity)
		}
	}
	for _, a := range e.Rollbacks {
		f(a)
	}
}

// root reads one field of the top level.
func (r *reader) root(e *Experiment, word string, n *yaml.Node) {
	switch word {
	case "version":
		r.text(n, word)
	case "title":
		e.Title = r.text(n, word)
	case "description":
		e.Description = r.text(n, word)
	case "tags":
		for _, tag := range r.list(n, word, maxSteps) {
			e.Tags = append(e.Tags, r.text(tag, "a tag"))
		}
	case "remember":
		e.Remember = r.text(n, word)
	case "reach":
		e.Reach = r.text(n, word)
	case "sources":
		for _, source := range r.list(n, word, maxSources) {
			e.Sources = append(e.Sources, r.source(source))
		}
	case "configuration":
		e.configuration = r.settings(n, word)
		e.configProbes = r.configProbes
	case "secrets":
		for _, group := range r.fields(n, word, nil) {
			e.secrets[group.name] = r.settings(group.value, "the secrets "+group.name)
			e.secretGroups = append(e.secretGroups, group.name)
		}
	case "contributions":
		for _, f := range r.fields(n, word, nil) {
			r.word(f.value, "the contribution to "+f.name, contributionWords)
		}
	case "cluster":
		e.Needs = r.cluster(n)
		if !r.malformed[n] { // otherwise each use of a node or a keyspace would be a further error
			r.clusterNeeds = e.Needs
		}
	case "steady-state-hypothesis":
		e.Hypothesis = r.hypothesis(n)
	case "method":
		for _, step := range r.list(n, word, maxSteps) {
			e.Method = append(e.Method, r.step(step))
		}
	case "rollbacks":
		for _, a := range r.list(n, word, maxSteps) {
			e.Rollbacks = append(e.Rollbacks, r.activity(a, activityWords))
		}
	case "runtime":
		e.strategy = r.runtime(n)
	case "dry":
		r.dry(n, "an experiment")
	case "controls":
		r.controls(n)
	}
}

// controls rejects controls, which are Python code of the Chaos Toolkit and cannot run here. To
// ignore them could change what the experiment does.
func (r *reader) controls(n *yaml.Node) {
	if len(r.list(n, "controls", maxSteps)) > 0 {
		r.errorf(n, "controls are Python code and cannot run here; remove them, or run the file with chaos run")
	}
}

// dry rejects the Chaos Toolkit's dry mode, which skips activities.
func (r *reader) dry(n *yaml.Node, what string) {
	if v := r.plain(n); v != nil && v != false {
		r.errorf(n, "%s cannot run dry; remove the activities that must not run, or check the file with kvctl lab verify, which runs nothing", what)
	}
}

func (r *reader) settings(n *yaml.Node, what string) map[string]setting {
	out := map[string]setting{}
	for _, f := range r.fields(n, what, nil) {
		m, ok := r.plain(f.value).(map[string]any)
		switch kind, typed := m["type"]; {
		case !ok || !typed:
			out[f.name] = setting{value: r.plain(f.value)}
			continue
		case kind == "probe" && what == "configuration":
			r.configProbes = append(r.configProbes, configProbe{f.name, r.configProbe(f.value)})
			continue
		case kind != "env":
			r.errorf(f.value, "%s %s has the type %v, which is not supported; use the type env and export the variable before the run", what, f.name, kind)
			continue
		}
		s := setting{kind: "str", required: true}
		for _, part := range r.fields(f.value, f.name, settingWords) {
			switch part.name {
			case "key":
				s.env = r.text(part.value, "key")
			case "default":
				s.value, s.required = r.plain(part.value), false
			case "env_var_type":
				s.kind = r.word(part.value, "env_var_type", settingKinds)
			}
		}
		if s.env == "" {
			r.errorf(f.value, "%s %s needs a key: the name of the variable", what, f.name)
		}
		out[f.name] = s
	}
	return out
}

// sourceURL matches the address of a source. Pages link to it, so it must not have a scheme such as javascript.
var sourceURL = regexp.MustCompile(`^https?://\S+$`)

func (r *reader) source(n *yaml.Node) (s Source) {
	for _, f := range r.fields(n, "a source", sourceWords) {
		switch f.name {
		case "title":
			s.Title = r.text(f.value, "title")
		case "url":
			s.URL = r.text(f.value, "url")
		}
	}
	if s.Title == "" || !sourceURL.MatchString(s.URL) {
		r.missingf(n, "a source needs a title, and a url that begins with http:// or https:// and has no spaces")
	}
	return s
}

// configProbe reads a probe of the configuration.
func (r *reader) configProbe(n *yaml.Node) *Activity {
	a := r.activity(n, activityWords)
	if _, ok := a.provider.(*kvProvider); ok {
		r.errorf(n, "the configuration is read before the cluster starts, so its probes can only use http or process")
	}
	return a
}

func (r *reader) cluster(n *yaml.Node) *Needs {
	needs := &Needs{Nodes: 5, Timing: Classroom}
	for _, f := range r.fields(n, "cluster", clusterWords) {
		switch f.name {
		case "nodes":
			needs.Nodes = r.count(f.value, "nodes", 1, 7)
		case "timing":
			needs.Timing = r.word(f.value, "timing", timings)
		case "keyspaces":
			for _, k := range r.list(f.value, "keyspaces", maxKeyspaces) {
				needs.Keyspaces = append(needs.Keyspaces, r.keyspace(k))
				r.malformed[n] = r.malformed[n] || r.malformed[k]
			}
		}
	}
	for i, k := range needs.Keyspaces {
		if needs.counted() && k.Replicas > needs.Nodes {
			r.errorf(n, "keyspace %s has %d replicas, but the cluster has only %s", k.Name, k.Replicas, format.Count(needs.Nodes, "node"))
		}
		if slices.ContainsFunc(needs.Keyspaces[:i], func(other Keyspace) bool { return other.Name == k.Name }) {
			r.errorf(n, "keyspace %s is defined twice", k.Name)
		}
	}
	return needs
}

func (r *reader) keyspace(n *yaml.Node) (k Keyspace) {
	for _, f := range r.fields(n, "a keyspace", keyspaceWords) {
		var err error
		switch f.name {
		case "name":
			k.Name = r.text(f.value, "name")
			err = contract.CheckName("keyspace", k.Name)
		case "mode":
			k.Mode = r.word(f.value, "mode", []string{"cp", "ap"})
		case "replicas":
			k.Replicas = r.count(f.value, "replicas", 1, 7)
		case "groups":
			k.Groups = r.count(f.value, "groups", 1, 64)
		case "conflict":
			k.Conflict = r.text(f.value, "conflict")
			_, err = store.ParsePolicy(k.Conflict)
		case "w":
			k.W = r.text(f.value, "w")
			_, err = store.ParseW(k.W)
		case "durability":
			k.Durability = r.text(f.value, "durability")
			_, err = store.ParseDurability(k.Durability)
		}
		if err != nil {
			r.errorf(f.value, "%s", withAdvice(err))
		}
	}
	if k.Name == "" || k.Mode == "" {
		r.missingf(n, "a keyspace needs a name and a mode")
	}
	if k.Mode == store.CP.String() && k.Conflict+k.W+k.Durability != "" {
		r.errorf(n, "keyspace %s is cp, but conflict, w and durability apply only to ap; remove them, or change the mode", k.Name)
	}
	return k
}

func (r *reader) hypothesis(n *yaml.Node) *Hypothesis {
	h := &Hypothesis{}
	for _, f := range r.fields(n, "the hypothesis", hypothesisWords) {
		switch f.name {
		case "title":
			h.Title = r.text(f.value, "title")
		case "controls":
			r.controls(f.value)
		case "probes":
			for _, p := range r.list(f.value, "probes", maxSteps) {
				a := r.activity(p, activityWords)
				if a.Tolerance == nil {
					r.missingf(p, "probe %q of the hypothesis needs a tolerance", a.Name)
				}
				h.Probes = append(h.Probes, a)
			}
		}
	}
	if h.Title == "" {
		r.missingf(n, "the hypothesis needs a title")
	}
	return h
}

func (r *reader) runtime(n *yaml.Node) strategies {
	s := strategies{"default", "default"}
	for _, f := range r.fields(n, "runtime", []string{"hypothesis", "rollbacks"}) {
		for _, part := range r.fields(f.value, f.name, []string{"strategy"}) {
			if f.name == "hypothesis" {
				s.hypothesis = r.word(part.value, "strategy", hypothesisStrategies)
			} else {
				s.rollbacks = r.word(part.value, "strategy", rollbackStrategies)
			}
		}
	}
	return s
}
