package top

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/dialkv/dialkv/internal/text/format"
)

// Control sequences of xterm, which other terminals understand too.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l" // a screen of our own, no cursor
	leaveScreen = "\x1b[?25h\x1b[?1049l"
	topLeft     = "\x1b[H"
	restOfLine  = "\x1b[K"
	restBelow   = "\x1b[J"
)

// Screen shows frames on a terminal and reads keys. One goroutine, that of Run, owns all of it.
type Screen struct {
	View   View
	Look   func(context.Context) (Sight, error)
	Keys   io.Reader
	Out    io.Writer
	Size   func() (width, height int)
	Colour func(code, s string) string // code is that of SGR

	resized     <-chan os.Signal
	before, now Sight
	paused      bool
}

// Run takes the terminal over until a key or ctx ends it. first is shown at once.
func (s *Screen) Run(ctx context.Context, first Sight) error {
	if in, ok := s.Keys.(*os.File); ok {
		state, err := term.MakeRaw(int(in.Fd()))
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(int(in.Fd()), state) }() // there is nobody to report the error to
	}
	resized, stop := resizes()
	defer stop()
	s.resized = resized
	return s.show(ctx, first)
}

// looked is the result of a look.
type looked struct {
	Sight
	err error
}

// show draws the frame again after each key, change of size and look, until a key or ctx ends it.
func (s *Screen) show(ctx context.Context, first Sight) error {
	var looking sync.WaitGroup
	defer looking.Wait() // the caller closes the connections afterwards
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fmt.Fprint(s.Out, enterScreen)
	defer fmt.Fprint(s.Out, leaveScreen)
	s.now = first
	keys, looks := s.read(ctx), make(chan looked, 1)
	next := time.NewTimer(s.View.Interval)
	defer next.Stop()
	for {
		s.draw()
		select {
		case key := <-keys:
			if s.press(key) {
				return nil
			}
		case <-s.resized:
		case <-next.C:
			if s.paused {
				next.Reset(s.View.Interval)
				continue
			}
			looking.Go(func() { // a node that hangs must not hold up the keys
				l, err := s.Look(ctx)
				looks <- looked{l, err}
			})
		case l := <-looks:
			if l.err != nil {
				return l.err
			}
			if !s.paused {
				s.before, s.now = s.now, l.Sight
			}
			next.Reset(max(time.Millisecond, s.View.Interval-time.Since(l.At)))
		case <-ctx.Done():
			return nil
		}
	}
}

// read returns a channel of the keys typed. Its goroutine ends with the program, because a read
// from a terminal cannot be canceled.
func (s *Screen) read(ctx context.Context) <-chan byte {
	keys := make(chan byte)
	go func() {
		b := make([]byte, 1)
		for {
			if _, err := io.ReadFull(s.Keys, b); err != nil {
				return
			}
			select {
			case keys <- b[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	return keys
}

const (
	ctrlC = 3
	ctrlD = 4
)

// press handles a key and reports whether it ends the screen.
func (s *Screen) press(key byte) (end bool) {
	switch key {
	case 'q', 'Q', ctrlC, ctrlD:
		return true
	case 's', 'S':
		s.View.Order = Orders[(slices.Index(Orders, s.View.Order)+1)%len(Orders)]
	case 'p', 'P', ' ':
		s.paused = !s.paused
	}
	return false
}

// draw writes the frame over the previous one, as far as it fits the terminal.
func (s *Screen) draw() {
	f := Compare(s.before, s.now)
	f.Sort(s.View.Order)
	width, height := s.Size()
	lines := fit(f.Lines(), height-1)
	var b strings.Builder
	b.WriteString(topLeft)
	for _, l := range lines {
		b.WriteString(s.Colour(l.Colour, clip(l.Text, width)) + restOfLine + "\r\n")
	}
	b.WriteString(s.Colour(bold, clip(s.footer(), width)) + restOfLine + restBelow)
	fmt.Fprint(s.Out, b.String())
}

func (s *Screen) footer() string {
	state := "every " + s.View.Interval.String()
	if s.paused {
		state = "paused"
	}
	return "q quit   s sort: " + s.View.Order + "   p pause   " + state
}

// fit cuts lines to a height and gives the number of missing ones in the last line.
func fit(lines []Line, height int) []Line {
	if height < 1 || len(lines) <= height {
		return lines[:min(len(lines), max(0, height))]
	}
	more := len(lines) - height + 1
	return append(slices.Clone(lines[:height-1]), Line{format.Count(more, "more line"), plain})
}

// clip cuts a line to a width in characters.
func clip(s string, width int) string {
	if utf8.RuneCountInString(s) <= width {
		return s
	}
	return string([]rune(s)[:max(0, width-1)]) + "…"
}
