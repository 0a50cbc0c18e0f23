package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/dialkv/dialkv/store"
)

// Prompt reads lines from the user: commands of the demo's shell, and answers to questions.
type Prompt struct {
	read func(text string, tab Completer) (string, error) // prints text and returns the next line, or io.EOF
	keys func() (undo func(), err error)                  // prepares the terminal for read; undo restores it
}

// NewPrompt returns a prompt with a history and line editing if input and output are terminals, and
// otherwise a plain one.
func (ui *Console) NewPrompt() *Prompt {
	in, isFile := ui.In.(*os.File)
	out, shown := ui.Out.(*os.File)
	if isFile && shown && IsTerminal(in) && IsTerminal(out) {
		editor := term.NewTerminal(struct {
			io.Reader
			io.Writer
		}{in, out}, "")
		return &Prompt{
			read: func(text string, tab Completer) (string, error) {
				editor.SetPrompt(text)
				editor.AutoCompleteCallback = tab.onTab(editor)
				return editor.ReadLine()
			},
			keys: func() (func(), error) { return rawKeys(in, out, editor) },
		}
	}
	return ui.plainPrompt(ui.Out)
}

// plainPrompt returns a prompt that prints to w and does not change the mode of the terminal.
func (ui *Console) plainPrompt(w io.Writer) *Prompt {
	lines := bufio.NewScanner(ui.In)
	return &Prompt{
		read: func(text string, _ Completer) (string, error) {
			fmt.Fprint(w, text)
			if !lines.Scan() {
				return "", io.EOF
			}
			return lines.Text(), nil
		},
		keys: func() (func(), error) { return func() {}, nil },
	}
}

func rawKeys(in, out *os.File, editor *term.Terminal) (undo func(), err error) {
	fd := int(in.Fd())
	state, err := term.MakeRaw(fd)
	if err != nil {
		return nil, err
	}
	// On Windows only the output of a console has a size.
	if width, height, err := term.GetSize(int(out.Fd())); err == nil && width > 0 {
		_ = editor.SetSize(width, height) // cannot fail: it writes nothing between two lines
	}
	return func() { _ = term.Restore(fd, state) }, nil // nothing can be done about an error
}

// ReadLine prints text and returns the next line, or an error when ctx ends. The goroutine that reads
// cannot be interrupted: it then runs until a line arrives or the program exits. On a terminal, tab
// completes words. It may be nil.
func (p *Prompt) ReadLine(ctx context.Context, text string, tab Completer) (string, error) {
	undo, err := p.keys()
	if err != nil {
		return "", err
	}
	defer undo()
	var line string
	read := make(chan error, 1)
	go func() {
		var err error
		line, err = p.read(text, tab)
		read <- err
	}()
	select {
	case err := <-read:
		return line, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// Confirmation is the permission that a destructive command needs: the answer yes to its question,
// or --yes.
type Confirmation struct {
	ui  *Console
	yes bool

	// States is a fact that the operator vouches for with a yes, and that the command cannot check. It is optional.
	States string
}

// RequireConfirmation adds --yes to the command. Without --yes and without a terminal to ask on, the
// command fails before it does anything.
func (ui *Console) RequireConfirmation(cmd *cobra.Command) *Confirmation {
	c := ui.AllowConfirmation(cmd)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return c.Check(cmd) }
	return c
}

// AllowConfirmation adds --yes to a command that needs confirmation only in some cases. In these the
// command calls Check itself.
func (ui *Console) AllowConfirmation(cmd *cobra.Command) *Confirmation {
	c := &Confirmation{ui: ui}
	cmd.Flags().BoolVar(&c.yes, "yes", false, "do not ask for confirmation; required without a terminal")
	return c
}

// Check returns Invalid if there is neither --yes nor a terminal to ask on.
func (c *Confirmation) Check(cmd *cobra.Command) error {
	if c.yes || IsTerminal(c.ui.In) {
		return nil
	}
	msg := cmd.CommandPath() + " cannot be undone, and there is no terminal to ask on"
	if c.States != "" {
		msg += "; --yes states that " + c.States
	}
	return &store.Error{Code: store.Invalid, Msg: msg, Try: "the same with --yes"}
}

// Ask asks the question and returns Denied unless the answer is yes. With --yes it does not ask.
func (c *Confirmation) Ask(ctx context.Context, question string) error {
	if c.yes {
		return nil
	}
	typed := c.ui.Prompt
	if typed == nil {
		typed = c.ui.plainPrompt(c.ui.Err)
	}
	answer, err := typed.ReadLine(ctx, question+" [y/N] ", nil)
	if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
		return nil
	}
	if err != nil {
		fmt.Fprintln(c.ui.Err) // end the line of the question
	}
	return &store.Error{Code: store.Denied, Msg: "nothing was changed", Try: "--yes"}
}
