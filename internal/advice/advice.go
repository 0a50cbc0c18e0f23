// Package advice describes what an operator can do about an error or a finding of kvctl doctor, as text for
// people and as steps for programs. The text is built from the steps, so a new wording cannot lose one.
package advice

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Advice is a text with the steps that it names. The steps are alternatives, and the preferred one comes first.
// There are none if the text advises to wait or to look, or needs a decision that no program can make.
type Advice struct {
	Text  string `json:"try"`
	Steps []Step `json:"advice"`
}

func (a Advice) String() string { return a.Text }

// Text returns an advice without steps.
func Text(text string) Advice { return Advice{Text: text} }

// Format formats a text as fmt.Sprintf does. The steps are those of the arguments that are a Step or an Advice.
func Format(format string, args ...any) Advice {
	a := Text(fmt.Sprintf(format, args...))
	for _, arg := range args {
		switch arg := arg.(type) {
		case Step:
			a.Steps = append(a.Steps, arg)
		case Advice:
			a.Steps = append(a.Steps, arg.Steps...)
		}
	}
	return a
}

// On makes a the advice of e, and returns e.
func (a Advice) On(e *store.Error) *store.Error {
	e.Try, e.Advice = a.Text, ""
	if len(a.Steps) > 0 {
		encoded, _ := json.Marshal(a) // it has only strings
		e.Advice = string(encoded)
	}
	return e
}

// Of returns the steps that an error advises. It returns none if the error comes from a release that sends no
// steps, or if its Try was replaced by another text.
func Of(err error) []Step {
	e, ok := errors.AsType[*store.Error](err)
	if !ok {
		return nil
	}
	var a Advice
	if json.Unmarshal([]byte(e.Advice), &a) != nil || !strings.Contains(e.Try, a.Text) {
		return nil
	}
	return a.Steps
}
