package clustertest

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
)

func TestPageServesChallengesAndThePlayer(t *testing.T) {
	all, err := challenge.Builtin()
	must(t, err)
	challenges := challenge.NewServer(challenge.Config{Homework: challenge.Homework{Challenges: all}})
	page := webui.New(webui.Config{Challenges: challenges.Handler()}).Handler()
	for path, want := range map[string]string{"/api/challenges": all[0].Name, "/lesson/cap/": "player.js", "/lesson/cap/console": "page.js"} {
		w := httptest.NewRecorder()
		page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), want) {
			t.Errorf("%s: %d %.200s, want %q", path, w.Code, w.Body, want)
		}
	}
}
