package nodeflags

import (
	"io"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDebuggingFlags(t *testing.T) {
	for args, want := range map[string]struct {
		level             slog.Level
		profiles, invalid bool
	}{
		"--admin 127.0.0.1:0":         {level: slog.LevelInfo},
		"--admin 127.0.0.1:0 --pprof": {profiles: true},
		"--log-level WARN":            {level: slog.LevelWarn},
		"--log-level loud":            {invalid: true},
		"--pprof":                     {invalid: true},
	} {
		f := newFlags(io.Discard)
		cfg, err := f.parse(strings.Fields("--id n1 "+args), none)
		if (err != nil) != want.invalid || err == nil && (f.logLevel != want.level || (cfg.Profiles != nil) != want.profiles) {
			t.Errorf("%s: got level %v, profiles %t, %v", args, f.logLevel, cfg.Profiles != nil, err)
		}
	}
}

func TestProfilesHaveALimitedDuration(t *testing.T) {
	for path, want := range map[string]int{"heap": 200, "profile?seconds=301": 400, "trace?seconds=1e9": 400} {
		w := httptest.NewRecorder()
		if profiles().ServeHTTP(w, httptest.NewRequest("GET", "/debug/pprof/"+path, nil)); w.Code != want {
			t.Errorf("%s: got %d, want %d", path, w.Code, want)
		}
	}
}
