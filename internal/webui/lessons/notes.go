package lessons

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/format"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// notesOf returns the lines that students see about a step. It returns none for a step that held and
// that is drawn or only checks the lesson itself.
func notesOf(r lab.Result) []note {
	if !r.Held() {
		return []note{failureOf(r)}
	}
	if text := describe(r); text != "" {
		return []note{{Text: text}}
	}
	return nil
}

func failureOf(r lab.Result) note {
	result := cmp.Or(r.Exception, describe(r), r.Outline())
	return note{Text: fmt.Sprintf("The step “%s” did not go as planned. Its result: %s", r.Name, result), Failed: true}
}

// fields are the arguments or the answer of a step.
type fields map[string]any

// text returns a field as text, with commas between the elements of a list. It returns "" if the
// field is absent.
func (f fields) text(name string) string {
	switch v := f[name].(type) {
	case nil:
		return ""
	case []any:
		words := make([]string, len(v))
		for i, element := range v {
			words[i] = fmt.Sprint(element)
		}
		return strings.Join(words, ", ")
	default:
		return fmt.Sprint(v)
	}
}

func (f fields) number(name string) float64 {
	n, _ := f[name].(float64)
	return n
}

// nodes returns the argument node in words.
func (f fields) nodes() string {
	return strings.ReplaceAll(f.text("node"), "leader:", "the leader of ")
}

// describe returns the result of a step in a sentence, or "" if it needs none.
func describe(r lab.Result) string {
	provider, _ := r.Activity["provider"].(map[string]any)
	output, _ := r.Output.(map[string]any)
	in, out := fields(r.Arguments), fields(output)
	switch {
	case r.Activity["background"] == true: // the step that awaits it has its answer
		return ""
	case provider["type"] == "process":
		return fmt.Sprintf("A program ran and ended with status %s.", out.text("status"))
	case provider["type"] == "http":
		return fmt.Sprintf("A web server answered with status %s.", out.text("status"))
	case out["per_call"] != nil:
		return describeCrowd(out)
	case out["dropped"] != nil:
		return fmt.Sprintf("Many clients sent requests. Succeeded: %s. Failed: %s. Outcome unknown: %s.", out.text("ok"), out.text("failed"), out.text("unknown"))
	}
	switch function := fields(provider).text("func"); function {
	case "status":
		return describeStatus(in, out)
	case "scan":
		return describeScan(in, out)
	case "lock", "unlock":
		return describeLock(function, in, out)
	case "elapsed":
		ms, _ := r.Output.(float64)
		return fmt.Sprintf("This took %s.", milliseconds(ms))
	default:
		return describeFault(function, in)
	}
}

func milliseconds(ms float64) string {
	return format.Duration(time.Duration(ms * float64(time.Millisecond)))
}

func describeCrowd(out fields) string {
	text := fmt.Sprintf("%s callers sent %s, and %s of the callers got an answer.", out.text("calls"), format.Count(int(out.number("requests")), "request"), out.text("served"))
	if ms := out.number("apart_ms"); ms >= 1 {
		text += fmt.Sprintf(" The answers came within %s.", milliseconds(ms))
	}
	if nodes := out.text("opened"); nodes != "" {
		text += fmt.Sprintf(" The circuit breaker for %s opened.", nodes)
	}
	return text
}

func describeStatus(in, out fields) string {
	if out.text("outcome") != "ok" {
		return fmt.Sprintf("There is no answer from %s.", in.nodes())
	}
	text := out.text("node") + " says that it is ready."
	if out["ready"] != true {
		text = out.text("node") + " says that it is not ready."
	}
	if leads := out.text("leads"); leads != "" {
		text += " It considers itself the leader of " + leads + "."
	}
	if hears := out.text("hears"); hears != "" {
		text += " It considers these nodes alive: " + hears + "."
	}
	return text
}

func describeScan(in, out fields) string {
	if out.text("outcome") != "ok" {
		return fmt.Sprintf("A scan of %s fails.", in.text("keyspace"))
	}
	const maxListed = 8
	count := int(out.number("count"))
	text := fmt.Sprintf("A scan of %s finds %s", in.text("keyspace"), format.Count(count, "key"))
	if count > 0 && count <= maxListed {
		text += ": " + out.text("keys")
	}
	return text + "."
}

func describeLock(function string, in, out fields) string {
	client, lock, ok := cmp.Or(in.text("client"), in.text("session"), "A client"), in.text("name"), out.text("outcome") == "ok"
	switch {
	case function == "lock" && ok:
		return fmt.Sprintf("%s gets the lock “%s” with the fencing token %s.", client, lock, out.text("fence"))
	case function == "lock":
		return fmt.Sprintf("%s does not get the lock “%s”.", client, lock)
	case ok:
		return fmt.Sprintf("%s releases the lock “%s”.", client, lock)
	}
	return fmt.Sprintf("%s cannot release the lock “%s”.", client, lock)
}

// describeFault describes the faults that the picture does not show. It returns "" for all other
// functions.
func describeFault(function string, in fields) string {
	switch function {
	case "restart":
		return "Restarted: " + in.nodes() + "."
	case "pause":
		return "Paused: " + in.nodes() + "."
	case "resume":
		return "Running again: " + in.nodes() + "."
	case "slow-disk":
		if isZero(in.text("by")) {
			return "Normal disk speed again on " + in.nodes() + "."
		}
		return fmt.Sprintf("On %s, each write to the disk takes %s longer.", in.nodes(), in.text("by"))
	case "fail-disk":
		state := map[string]string{"full": "is full", "error": "fails at every write", "well": "works again"}[in.text("how")]
		return fmt.Sprintf("On %s, the disk %s.", in.nodes(), state)
	case "skew":
		ahead := in.text("ahead")
		if isZero(ahead) {
			return fmt.Sprintf("On %s, the clock is right again.", in.nodes())
		}
		if behind, ok := strings.CutPrefix(ahead, "-"); ok {
			return fmt.Sprintf("On %s, the clock is %s behind.", in.nodes(), behind)
		}
		return fmt.Sprintf("On %s, the clock is %s ahead.", in.nodes(), ahead)
	}
	return ""
}

func isZero(duration string) bool {
	d, err := time.ParseDuration(duration)
	return err == nil && d == 0
}
