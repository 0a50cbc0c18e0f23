package main

import (
	"net"
	"net/netip"

	"github.com/spf13/cobra"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/store"
)

// ownAddress is the value of --classroom for the first address of this machine.
const ownAddress = "auto"

// classroomAddress accepts no arguments, or an address after --classroom.
func (d *demo) classroomAddress(cmd *cobra.Command, args []string) error {
	if d.classroom != ownAddress || len(args) != 1 {
		return takes(0, 0)(cmd, args)
	}
	d.classroom = args[0]
	return nil
}

// checkLessons reads the file of --lesson, if there is one. It returns the errors of kvctl lab verify,
// and Invalid if --lesson or --classroom is given without a page.
func (d *demo) checkLessons(file string) error {
	if (file != "" || d.classroom != "") && (d.web == "" || d.web == noWeb) {
		return &store.Error{Code: store.Invalid, Msg: "--lesson and --classroom need the page, which the tour does not open by itself", Try: "kvctl demo on a terminal, without --tour, or with --web 127.0.0.1:7070"}
	}
	if file == "" {
		return nil
	}
	e, data, err := experiment(file)
	if err != nil {
		return err
	}
	if e.Needs == nil {
		return &store.Error{Code: store.Invalid, Op: "lab", Msg: file + " needs no cluster, so the page has nothing to show", Try: "kvctl lab run " + file}
	}
	d.lesson = &lessons.File{Name: file, Data: data}
	return nil
}

// lessonPath returns the path of the page on which the lesson of --lesson is played, or "".
func (d *demo) lessonPath() string {
	if d.lesson == nil {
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
	d.app.progress("students vote at %s", url)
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
