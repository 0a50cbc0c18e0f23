package tutorial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/frontend/webui/checkers"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/store"
)

// noWeb is the value of --web for no page.
const noWeb = "none"

// hasPage reports whether a value of --web asks for the page.
func hasPage(web string) bool { return web != "" && web != noWeb }

// checkWeb returns Invalid for an address that other machines can reach, because the page has no
// authentication.
func checkWeb(addr string) error {
	if !hasPage(addr) {
		return nil
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--web %q is not host:port", addr), Cause: err, Try: "--web 127.0.0.1:7070"}
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--web %s can be reached from other machines, and the web UI has no authentication", addr), Try: "--web 127.0.0.1:7070"}
	}
	return nil
}

// loadChallenges reads the challenges of the page. It returns Invalid if --challenge or --homework is given
// without a page.
func (d *demo) loadChallenges(homework string, files []string) (err error) {
	if (len(files) > 0 || homework != "") && !hasPage(d.web) {
		flag := "--challenge"
		if homework != "" {
			flag = "--homework"
		}
		return &store.Error{
			Code: store.Invalid, Msg: flag + " needs the web UI, which the tour does not start by default",
			Try: "kvctl demo on a terminal, without --tour, or with --web 127.0.0.1:7070",
		}
	}
	d.homework, err = loadHomework(homework, files)
	return err
}

// show calls do while it serves the page of the demo.
func (d *demo) show(ctx context.Context, c *localcluster.Memory, do func() error) error {
	if !hasPage(d.web) {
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
	player := lessons.New(lessons.Config{Own: d.lessons, Classroom: classroom})
	challenges := challenge.NewServer(challenge.Config{Homework: d.homework})
	p := webui.New(webui.Config{
		Name: "demo", Cluster: c, Breaker: c, Lessons: player, Judge: checkers.Judge{}, Classroom: classroom,
		Challenges: challenges.Handler(),
		Cannot:     map[string]string{"pause": cannotPause, "resume": cannotPause},
	})
	services := []func(context.Context) error{p.Run, player.Run, challenges.Run, serve(server, p.Handler())}
	if classroom != nil {
		services = append(services, serve(students, classroom.Handler()))
	}
	d.ui.Progress("web UI: http://%s%s", server.Addr(), d.lessonPath())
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

// ownAddress is the value of --classroom for the first address of this machine.
const ownAddress = "auto"

// classroomAddress accepts no arguments, or an address after --classroom.
func (d *demo) classroomAddress(cmd *cobra.Command, args []string) error {
	if d.classroom != ownAddress || len(args) != 1 {
		return cli.RangeArgs(0, 0)(cmd, args)
	}
	d.classroom = args[0]
	return nil
}

// checkLessons reads the files of --lesson. It returns the errors of kvctl lab verify,
// and Invalid if --lesson or --classroom is given without a page.
func (d *demo) checkLessons(files ...string) error {
	if (len(files) > 0 || d.classroom != "") && !hasPage(d.web) {
		return &store.Error{Code: store.Invalid, Msg: "--lesson and --classroom need the web UI, which the tour does not start by default", Try: "kvctl demo on a terminal, without --tour, or with --web 127.0.0.1:7070"}
	}
	for _, file := range files {
		e, data, err := experiment(file)
		if err != nil {
			return err
		}
		if e.Needs == nil {
			return &store.Error{Code: store.Invalid, Op: "lab", Msg: file + " needs no cluster, so the web UI has nothing to show", Try: "kvctl lab run " + cli.ShellWord(file)}
		}
		printWarnings(d.ui, e.Warnings)
		d.lessons = append(d.lessons, lessons.File{Name: file, Data: data})
	}
	return nil
}

// lessonPath returns the path of the page on which the first lesson of --lesson is played, or "".
func (d *demo) lessonPath() string {
	if len(d.lessons) == 0 {
		return ""
	}
	return "/lesson/" + lessons.OwnName + "/"
}

// openClassroom listens at the address of --classroom and prints it. Without --classroom it returns nil.
func (d *demo) openClassroom() (*webui.Classroom, *gateway.HTTP, error) {
	if d.classroom == "" {
		return nil, nil, nil
	}
	server, err := d.listenForStudents()
	if err != nil {
		return nil, nil, err
	}
	server.Conns = webui.MaxClassroomConns
	url := "http://" + reachable(server.Addr())
	c, err := webui.NewClassroom(url)
	if err != nil {
		_ = server.Close()
		return nil, nil, err
	}
	d.ui.Progress("students vote at %s", url)
	return c, server, nil
}

// listenForStudents listens at the address of --classroom. If none was given and the usual port is taken,
// it listens on a free one.
func (d *demo) listenForStudents() (*gateway.HTTP, error) {
	const flag = "--classroom"
	if d.classroom != ownAddress {
		return gateway.ListenHTTP(flag, d.classroom)
	}
	host := link.OwnAddress().String()
	server, err := gateway.ListenHTTP(flag, net.JoinHostPort(host, "7071"))
	if err != nil {
		return gateway.ListenHTTP(flag, net.JoinHostPort(host, "0"))
	}
	return server, nil
}

// reachable returns the address at which others reach a listener with the address bound.
func reachable(bound string) string {
	at, err := netip.ParseAddrPort(bound)
	if err != nil || !at.Addr().IsUnspecified() {
		return bound
	}
	return netip.AddrPortFrom(link.OwnAddress(), at.Port()).String()
}
