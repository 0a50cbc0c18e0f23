// Package jsonbody decodes the JSON of HTTP requests, and encodes that of responses. Both take memory in proportion to
// the data, whatever its shape and its characters are.
package jsonbody

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// MaxElements is how many elements an array may have. The longest arrays are those of a transaction.
const MaxElements = store.MaxTxnSteps

// Decoder decodes request bodies. It is safe for concurrent use.
type Decoder struct {
	try     string
	options json.Options
}

// Rules are the rules in which decoders differ.
type Rules struct {
	// AllowNull makes null stand for the zero value. Otherwise it is an error.
	AllowNull bool
	// Try is the next step after a body that does not match its type.
	Try string
}

// NewDecoder returns a decoder.
func NewDecoder(rules Rules) *Decoder {
	check := json.UnmarshalFromFunc(func(d *jsontext.Decoder, _ any) error {
		return cmp.Or(rules.checkNext(d), errors.ErrUnsupported) // which leaves the value to package json
	})
	return &Decoder{try: rules.Try, options: json.JoinOptions(json.RejectUnknownMembers(true), json.WithUnmarshalers(check))}
}

// checkNext returns an error if the next value must not be decoded.
func (r Rules) checkNext(d *jsontext.Decoder) error {
	if !r.AllowNull && d.PeekKind() == jsontext.KindNull {
		return invalid("to leave the field out", "the body has a null")
	}
	if parent, decoded := d.StackIndex(d.StackDepth()); parent == jsontext.KindBeginArray && decoded >= MaxElements {
		return &store.Error{
			Code: store.TooLarge, Try: "several requests",
			Msg: fmt.Sprintf("the field %q has more than %d elements", pathOf(d.StackPointer().Parent()), MaxElements),
		}
	}
	return nil
}

// Decode decodes a body that is one JSON object into the struct that v points to. The struct must have no maps and no
// interfaces, so that only its arrays can grow.
//
// Decode stops at the first error. That is TooLarge for an array with more than MaxElements. It is Invalid for unknown
// or repeated fields, and for text that is not Unicode.
func (d *Decoder) Decode(body []byte, v any) error {
	err := json.Unmarshal(body, v, d.options)
	if err == nil {
		return nil
	}
	if rejected, ok := errors.AsType[*store.Error](err); ok {
		return rejected
	}
	if wrong, ok := errors.AsType[*json.SemanticError](err); ok {
		return d.explainMismatch(wrong)
	}
	if wrong, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return d.explainSyntax(wrong)
	}
	return invalid(d.try, "the body is not JSON: %.200v", err)
}

func (d *Decoder) explainMismatch(e *json.SemanticError) error {
	switch {
	case errors.Is(e, json.ErrUnknownName):
		return invalid(d.try, "the field %.80q is not known", e.JSONPointer.LastToken())
	case e.JSONPointer == "":
		return invalid(d.try, "the body must be %s, not %s", describeType(e.GoType), describeValue(e))
	}
	return invalid(d.try, "the field %q must be %s, not %s", pathOf(e.JSONPointer), describeType(e.GoType), describeValue(e))
}

// explainSyntax tells errors apart by their text where package jsontext exports no value for them.
func (d *Decoder) explainSyntax(e *jsontext.SyntacticError) error {
	switch text := e.Err.Error(); {
	case errors.Is(e, jsontext.ErrDuplicateName):
		return invalid("one of them", "the field %.80q is there twice", e.JSONPointer.LastToken())
	case strings.Contains(text, "invalid UTF-8"), strings.Contains(text, "surrogate pair"):
		return invalid("value_base64", "the body has text that is not Unicode")
	case strings.Contains(text, "after top-level value"):
		return invalid("one JSON object", "something follows the JSON object")
	case errors.Is(e, io.ErrUnexpectedEOF):
		return invalid(d.try, "the body is not JSON: it ends too early")
	default:
		return invalid(d.try, "the body is not JSON: %s at byte %d", text, e.ByteOffset)
	}
}

// pathOf returns the name of a field in the form then.0.key.
func pathOf(p jsontext.Pointer) string { return strings.Join(slices.Collect(p.Tokens()), ".") }

func describeType(t reflect.Type) string {
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Int, reflect.Int64:
		return "an integer"
	case reflect.Uint64:
		return "an integer of at least 0"
	case reflect.Uint32:
		return "an integer of at least 0 and up to 32 bits"
	case reflect.Float64:
		return "a number"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "base64"
		}
		return "an array"
	}
	return "an object"
}

func describeValue(e *json.SemanticError) string {
	switch e.JSONKind {
	case jsontext.KindBeginObject:
		return "object"
	case jsontext.KindBeginArray:
		return "array"
	case jsontext.KindTrue, jsontext.KindFalse:
		return "bool"
	case jsontext.KindNumber:
		return strings.TrimSpace(fmt.Sprintf("number %.40s", []byte(e.JSONValue)))
	}
	return e.JSONKind.String()
}

func invalid(try, format string, args ...any) error {
	return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf(format, args...), Try: try}
}
