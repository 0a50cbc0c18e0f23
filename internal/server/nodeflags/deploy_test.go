package nodeflags

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/internal/server/node"
)

const deploy = "../../../deploy/"

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(deploy + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// checkCommand parses the command line of an example.
func checkCommand(t *testing.T, args []string, env map[string]string) node.Config {
	t.Helper()
	cfg, err := newFlags(io.Discard).parse(args, func(name string) string { return env[name] })
	if err != nil || cfg.Data == "" || cfg.NewCluster && len(cfg.Join) > 0 {
		t.Errorf("%q with %v: %+v, %v", args, env, cfg, err)
	}
	return cfg
}

func TestServiceOfSystemdHasValidSettings(t *testing.T) {
	_, rest, _ := strings.Cut(read(t, "systemd/dialkv.service"), "\nExecStart=")
	command, _, _ := strings.Cut(rest, "\n")
	args := strings.Fields(strings.ReplaceAll(command, "/etc/dialkv/", deploy+"systemd/"))
	if len(args) < 2 {
		t.Fatalf("the command is %q", command)
	}
	if cfg := checkCommand(t, args[1:], nil); cfg.Node != "n1" {
		t.Errorf("got %+v", cfg)
	}
}

func TestServicesOfComposeHaveValidSettings(t *testing.T) {
	image := map[string]string{}
	_, rest, _ := strings.Cut(read(t, "container/Containerfile"), "\nENV ")
	line, _, _ := strings.Cut(rest, "\n")
	for _, variable := range strings.Fields(line) {
		name, value, _ := strings.Cut(variable, "=")
		image[name] = value
	}
	var file struct {
		Services map[string]struct {
			Command     []string
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, "container/compose.yaml")), &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%+v, %v", file, err)
	}
	for name, service := range file.Services {
		for variable, value := range image {
			if service.Environment[variable] == "" {
				service.Environment[variable] = value
			}
		}
		for variable := range service.Environment {
			flag := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, "KV_"), "_", "-"))
			if variable != "PATH" && newFlags(io.Discard).set.Lookup(flag) == nil {
				t.Errorf("%s sets %s, which no flag reads", name, variable)
			}
		}
		if cfg := checkCommand(t, service.Command, service.Environment); cfg.Node != name || cfg.Network.Advertise != name || len(cfg.Join) == 0 {
			t.Errorf("%s: %+v", name, cfg)
		}
	}
	env := file.Services["n1"].Environment
	if err := yaml.Unmarshal([]byte(read(t, "container/first-start.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	if cfg := checkCommand(t, file.Services["n1"].Command, env); cfg.Node != "n1" || !cfg.NewCluster {
		t.Errorf("the first start has %+v", cfg)
	}
}

func TestComposeBuildsOnceAndRestartsAfterAReboot(t *testing.T) {
	var file struct {
		Services map[string]struct {
			Build      any
			Restart    string
			PullPolicy string `yaml:"pull_policy"`
		}
	}
	if err := yaml.Unmarshal([]byte(read(t, "container/compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	builds := 0
	for name, service := range file.Services {
		if service.Build != nil {
			builds++
		}
		if service.Restart != "unless-stopped" || service.PullPolicy != "never" {
			t.Errorf("%s: %+v", name, service)
		}
	}
	if builds != 1 {
		t.Errorf("%d services build the image, want 1", builds)
	}
}

// Go ends with status 2 after a panic, and after the SIGABRT of systemd's watchdog.
func TestServiceOfSystemdRestartsAfterAPanic(t *testing.T) {
	_, rest, _ := strings.Cut(read(t, "systemd/dialkv.service"), "\nRestartPreventExitStatus=")
	if statuses, _, _ := strings.Cut(rest, "\n"); statuses != "5" {
		t.Errorf("the unit does not restart after the statuses %q, want only 5", statuses)
	}
}

func TestServiceOfSystemdDelaysRolloutsButNotTheBoot(t *testing.T) {
	for _, setting := range []string{"Type=notify", "DefaultDependencies=no", "Conflicts=shutdown.target", "JobRunningTimeoutSec="} {
		if !strings.Contains(read(t, "systemd/dialkv.service"), "\n"+setting) {
			t.Errorf("the unit lacks %s", setting)
		}
	}
}

type podSpec struct {
	Containers []struct {
		Args         []string
		VolumeMounts []mount `yaml:"volumeMounts"`
	}
}

type mount struct {
	Name     string
	SubPath  string `yaml:"subPathExpr"`
	Path     string `yaml:"mountPath"`
	ReadOnly bool   `yaml:"readOnly"`
}

// object has the parts of Kubernetes objects that concern kvnode.
type object struct {
	Kind string
	Data map[string]string
	Spec struct {
		podSpec  `yaml:",inline"`
		Template struct{ Spec podSpec }
	}
}

func TestPodsOfKubernetesHaveValidSettings(t *testing.T) {
	var args []string // of the StatefulSet
	configs, dir := map[string]string{}, t.TempDir()
	for _, name := range []string{"kubernetes/dialkv.yaml", "kubernetes/first-start.yaml"} {
		for decoder := yaml.NewDecoder(strings.NewReader(read(t, name))); ; {
			var o object
			if err := decoder.Decode(&o); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			switch o.Kind {
			case "ConfigMap":
				configs = o.Data
			case "StatefulSet":
				args = o.Spec.Template.Spec.Containers[0].Args
				if mounts := o.Spec.Template.Spec.Containers[0].VolumeMounts; !slices.Contains(mounts, mount{Name: "tmp", Path: "/tmp"}) {
					t.Errorf("kvctl cannot copy standard input to /tmp: the mounts are %+v", mounts)
				}
				for _, m := range o.Spec.Template.Spec.Containers[0].VolumeMounts {
					if m.Name == "certs" && !strings.HasPrefix(m.SubPath, "$(POD)/") {
						t.Errorf("%s exposes the keys of other pods", m.Path)
					}
				}
			case "Pod":
				if cfg := checkCommand(t, o.Spec.Containers[0].Args, nil); !cfg.NewCluster || cfg.Node != "dialkv-0" {
					t.Errorf("the first start has %+v", cfg)
				}
			}
		}
	}
	if len(configs) != 7 || len(args) == 0 {
		t.Fatalf("the files are %v, the arguments %q", configs, args)
	}
	for name, text := range configs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		pod := strings.TrimSuffix(name, ".yaml")
		if !strings.Contains(read(t, "kubernetes/dialkv.yaml"), "path: "+pod+"/tls.key") {
			t.Errorf("%s gets no key", pod)
		}
		line := strings.NewReplacer("$(POD)", pod, "$(NAMESPACE)", "default", "/etc/dialkv/config", dir).Replace(strings.Join(args, "\n"))
		cfg := checkCommand(t, strings.Split(line, "\n"), nil)
		if cfg.Node != pod || len(cfg.Join) < 2 || cfg.Network.Advertise != pod+".dialkv.default.svc" {
			t.Errorf("%s: %+v", pod, cfg)
		}
	}
}
