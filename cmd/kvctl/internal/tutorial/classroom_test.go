package tutorial

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

func TestDemoShowsOwnLessonAndClassroom(t *testing.T) {
	linktest.Large(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: 3})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	file := filepath.Join(t.TempDir(), "mine.yaml")
	if err := os.WriteFile(file, lab.Template(), 0o600); err != nil {
		t.Fatal(err)
	}
	ui, _, said := quiet()
	d := &demo{ui: ui, web: "127.0.0.1:0", classroom: "127.0.0.1:0"}
	if err := d.checkLessons(file); err != nil {
		t.Fatal(err)
	}
	err = d.show(ctx, c, func() error {
		found := regexp.MustCompile(`(?s)students vote at (http://127\.0\.0\.1:\d+)\n.*web UI: (http://127\.0\.0\.1:\d+)/lesson/own/\n`).FindStringSubmatch(said.String())
		if found == nil {
			t.Fatalf("it says %q", said)
		}
		if body := get(t, found[1]+"/question"); !strings.Contains(body, `"id":0`) {
			t.Errorf("the students get %s", body)
		}
		resp, err := http.Post(found[2]+"/api/lesson", "application/json", strings.NewReader(`{"name":"own"}`))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("the lesson does not open: %s", resp.Status)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestClassroomTakesAnAddressAndALessonWithACluster(t *testing.T) {
	for line, want := range map[string]string{"--classroom": ownAddress, "--classroom 127.0.0.1:0": "127.0.0.1:0", "--classroom=127.0.0.1:0": "127.0.0.1:0", "": ""} {
		d := &demo{}
		cmd := d.command()
		err := cmd.ParseFlags(strings.Fields(line))
		if err == nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil || d.classroom != want {
			t.Errorf("%q: %q, %v", line, d.classroom, err)
		}
	}
	d := &demo{web: "127.0.0.1:0"}
	file := filepath.Join(t.TempDir(), "no-cluster.yaml")
	text := "title: T\ndescription: D\nmethod:\n  - {type: action, name: a, provider: {type: process, path: \"true\"}}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := d.checkLessons(file); !errors.Is(err, store.Invalid) || !strings.Contains(err.Error(), "needs no cluster") {
		t.Errorf("a file without a cluster: %v", err)
	}
}
