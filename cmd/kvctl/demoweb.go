package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/store"
)

// noWeb is the value of --web for no page.
const noWeb = "none"

// checkWeb returns Invalid for an address that other machines can reach, because the page has no
// authentication.
func checkWeb(addr string) error {
	if addr == noWeb || addr == "" {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--web %q is not host:port", addr), Cause: err, Try: "--web 127.0.0.1:7070"}
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--web %s can be reached from other machines, and the page has no authentication", addr), Try: "--web 127.0.0.1:7070"}
	}
	return nil
}

// loadChallenges reads the challenges of the page. It returns Invalid if --challenge is given without a
// page.
func (d *demo) loadChallenges(files []string) (err error) {
	if len(files) > 0 && (d.web == "" || d.web == noWeb) {
		return &store.Error{Code: store.Invalid, Msg: "--challenge needs the page, which the tour does not open by itself", Try: "kvctl demo on a terminal, without --tour, or with --web 127.0.0.1:7070"}
	}
	d.challenges, err = challenge.Load(files...)
	return err
}

// show calls do while it serves the page of the demo.
func (d *demo) show(ctx context.Context, c *localcluster.Memory, do func() error) error {
	if d.web == "" || d.web == noWeb {
		return do()
	}
	server, err := d.openWeb()
	if err != nil {
		return err
	}
	classroom, students, err := d.openClassroom()
	if err != nil {
		return errors.Join(err, server.Close())
	}
	player := lessons.New(lessons.Config{Own: d.lesson, Classroom: classroom})
	challenges := challenge.NewServer(challenge.Config{Challenges: d.challenges})
	p := webui.New(webui.Config{
		Name: "demo", Cluster: c, Breaker: c, Lessons: player, Judge: checkers.Judge{}, Classroom: classroom,
		Challenges: challenges.Handler(),
		Cannot:     map[string]string{"pause": cannotPause, "resume": cannotPause},
	})
	services := []func(context.Context) error{p.Run, player.Run, challenges.Run, serve(server, p.Handler())}
	if classroom != nil {
		services = append(services, serve(students, classroom.Handler()))
	}
	d.app.progress("page: http://%s%s", server.Addr(), d.lessonPath())
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, len(services))
	for _, run := range services {
		go func() { ended <- run(ctx) }()
	}
	err = do()
	stop()
	for range services {
		err = errors.Join(err, <-ended)
	}
	return err
}

// serve returns a function that serves handler until its context ends.
func serve(server *gateway.HTTP, handler http.Handler) func(context.Context) error {
	return func(ctx context.Context) error { return server.Serve(ctx, handler, log.New(io.Discard, "", 0)) }
}

const cannotPause = "nodes in one process cannot be paused; kvctl cluster start runs each node in its own process"

// openWeb listens on the address of --web. If that fails and the address is only the default, it
// listens on a free port.
func (d *demo) openWeb() (*gateway.HTTP, error) {
	server, err := gateway.ListenHTTP("--web", d.web)
	if err != nil && d.webAny {
		return gateway.ListenHTTP("--web", "127.0.0.1:0")
	}
	return server, err
}
