package rpc

import (
	"context"
	"fmt"
	"strings"

	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/security/auth"
)

// Audited is an administrative call that was served or refused.
type Audited struct {
	User, Node string // who has called; one of them is empty
	Host       string // of a user
	Method     string
	Request    string // without values of keys
	Err        error
}

// audit reports a call that changes the cluster.
func (c Config) audit(ctx context.Context, method string, request any, err error) {
	if c.Audit == nil || requirements[method].rights&(auth.Admin|auth.Faults) == 0 {
		return
	}
	who := callerOf(ctx)
	if p, ok := grpcpeer.FromContext(ctx); ok && who.host == "" {
		who.host = link.Caller(p.Addr)
	}
	a := Audited{User: who.user, Node: who.node, Host: who.host, Method: method[strings.LastIndexByte(method, '/')+1:], Err: err}
	if m, ok := request.(proto.Message); ok {
		a.Request = strings.Join(describe(m.ProtoReflect()), " ")
	}
	c.Audit(a)
}

// describe returns the fields of a message that are set, without bytes, which are values.
func describe(m protoreflect.Message) (out []string) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case !m.Has(f) || f.Kind() == protoreflect.BytesKind:
		case f.Kind() == protoreflect.MessageKind && f.IsList():
			out = append(out, fmt.Sprintf("%s=%d", f.Name(), m.Get(f).List().Len()))
		case f.Kind() == protoreflect.MessageKind && !f.IsMap():
			out = append(out, describe(m.Get(f).Message())...)
		case f.IsList():
			var items []string
			for n := range m.Get(f).List().Len() {
				items = append(items, m.Get(f).List().Get(n).String())
			}
			out = append(out, fmt.Sprintf("%s=%s", f.Name(), strings.Join(items, ",")))
		default:
			out = append(out, fmt.Sprintf("%s=%s", f.Name(), m.Get(f).String()))
		}
	}
	return out
}
