package data

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// fenceText formats a fence as parseFence reads it.
func fenceText(f client.Fence) string { return f.Key + ":" + strconv.FormatUint(f.Revision, 10) }

// parseFence parses the value of --fence.
func parseFence(text string) (client.Fence, error) {
	at := strings.LastIndexByte(text, ':')
	revision, err := strconv.ParseUint(text[at+1:], 10, 64)
	if at < 1 || err != nil || revision == 0 {
		return client.Fence{}, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--fence %.80q is not KEY:REVISION", text), Try: "the fencing token that kvctl lock printed, or KV_FENCE in a command that it runs"}
	}
	return client.Fence{Key: text[:at], Revision: revision}, nil
}

// addFence appends the option for the value of --fence, if there is one.
func addFence(opts []client.Option, text string) ([]client.Option, error) {
	if text == "" {
		return opts, nil
	}
	fence, err := parseFence(text)
	if err != nil {
		return nil, err
	}
	return append(opts, client.Fenced(fence)), nil
}
