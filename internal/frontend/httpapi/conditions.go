package httpapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// This file implements conditional requests (RFC 9110, section 13). It departs from the RFC in three ways:
//
//   - A write whose condition is false gets 409 and not 412, because released programs expect that.
//   - A revision is accepted in place of an ETag, for the same reason. The revision 0 matches an absent key.
//   - A write with a condition that cannot be evaluated is refused, also where the RFC would ignore it.

// maxEvaluations limits how often a write reads its key again because another write came in between.
const maxEvaluations = 16

// version is the state of a resource that conditions are evaluated against. Only cp keys have a revision and
// an ETag.
type version struct {
	absent   bool
	revision uint64
	etag     string // without quotes
}

// versionOf returns the version of a cp key.
//
// The revision alone would not do as the ETag, because another cluster at the same address may use it again. So
// a hash of the value follows it. The ETag has only digits, because clients that were generated from earlier
// documents check that. It is too large to be taken for a revision.
func versionOf(found bool, revision uint64, value []byte) version {
	if !found {
		return version{absent: true}
	}
	hash := sha256.Sum256(value)
	return version{revision: revision, etag: fmt.Sprintf("%d%020d", revision, binary.BigEndian.Uint64(hash[:]))}
}

// entityTag is a member of If-Match or If-None-Match.
type entityTag struct {
	weak   bool
	opaque string // without quotes
}

// revision returns the revision that the tag names, if it is one.
func (t entityTag) revision() (uint64, bool) {
	n, err := strconv.ParseUint(t.opaque, 10, 64)
	return n, err == nil
}

// matches compares the tag with a version, and ignores whether it is weak.
func (t entityTag) matches(v version) bool {
	if n, ok := t.revision(); ok {
		return n == 0 && v.absent || n != 0 && n == v.revision
	}
	return v.etag != "" && t.opaque == v.etag
}

// tagList is the value of If-Match or If-None-Match. The zero value stands for a missing header.
type tagList struct {
	star bool
	tags []entityTag
}

// firstTag matches the first member of a list: an entity tag (section 8.8.3), or a number without quotes.
var firstTag = regexp.MustCompile(`^(?:(W/)?"([^\x00-\x20"\x7f]*)"|([0-9]+))[ \t]*(?:,|$)`)

// parseTags parses all lines of a header. A header without any tag is an error.
func parseTags(h http.Header, name string) (list tagList, err error) {
	const separators = ", \t"
	text := strings.Join(h.Values(name), ",")
	if len(h.Values(name)) == 0 || text == "*" {
		return tagList{star: text == "*"}, nil
	}
	for rest := strings.TrimLeft(text, separators); rest != "" || list.tags == nil; {
		m := firstTag.FindStringSubmatch(rest)
		if m == nil {
			return tagList{}, invalid("the ETag of a GET, with its quotes", "%s is %.40q, and must be * or a list of ETags", name, text)
		}
		list.tags = append(list.tags, entityTag{weak: m[1] != "", opaque: m[2] + m[3]})
		rest = strings.TrimLeft(rest[len(m[0]):], separators)
	}
	return list, nil
}

func (l tagList) given() bool { return l.star || l.tags != nil }

// matches reports whether a member matches the version. Weak tags count only if weak is set (section 8.8.3.2).
func (l tagList) matches(v version, weak bool) bool {
	return l.star && !v.absent || slices.ContainsFunc(l.tags, func(t entityTag) bool { return (weak || !t.weak) && t.matches(v) })
}

// conditions are the preconditions of a request.
type conditions struct{ match, noneMatch tagList }

// readConditions returns the conditions of a GET or HEAD. It ignores a malformed If-None-Match, so that the
// client gets the whole answer.
func readConditions(h http.Header) (conditions, error) {
	match, err := parseTags(h, "If-Match")
	noneMatch, _ := parseTags(h, "If-None-Match")
	return conditions{match, noneMatch}, err
}

// writeConditions returns the conditions of any other request. It returns Invalid for a header that would
// restrict the write and is not supported.
func writeConditions(h http.Header) (conditions, error) {
	match, err := parseTags(h, "If-Match")
	noneMatch, noneErr := parseTags(h, "If-None-Match")
	for name := range h {
		switch {
		case name == "Content-Range": // section 14.5
			return conditions{}, invalid("the whole value, without Content-Range", "a part of a value cannot be written")
		case name == "If-Match", name == "If-None-Match":
		case name == "If-Modified-Since", name == "If-Range": // they apply to reads only
		case name == "If-Unmodified-Since" && match.given(): // If-Match replaces it
		case name == "If", strings.HasPrefix(name, "If-"):
			return conditions{}, invalid("If-Match with the ETag of a GET", "the condition %.40q is not supported", name)
		}
	}
	return conditions{match, noneMatch}, cmp.Or(err, noneErr)
}

func (c conditions) given() bool { return c.match.given() || c.noneMatch.given() }

// failed returns the name of the first header whose condition is false (section 13.2.2), or "".
func (c conditions) failed(v version) string {
	switch {
	case c.match.given() && !c.match.matches(v, false):
		return "If-Match"
	case c.noneMatch.matches(v, true):
		return "If-None-Match"
	}
	return ""
}

// asOption returns an option with which the group itself evaluates the conditions, or nil if there is none.
func (c conditions) asOption() client.Option {
	switch {
	case c.noneMatch.star && !c.match.given():
		return client.Create()
	case len(c.match.tags) == 1 && !c.match.tags[0].weak && !c.noneMatch.given():
		if revision, ok := c.match.tags[0].revision(); ok {
			return client.IfRevision(revision)
		}
	}
	return nil
}

// guard returns an option that lets a write succeed only while the conditions hold, as they did for item.
func (c conditions) guard(item client.Item) client.Option {
	if c.match.star && !c.noneMatch.given() {
		// The key only has to exist, so writes of others must not be in the way.
		return client.Fenced(client.Fence{Key: item.Key, Revision: item.Created})
	}
	return client.IfUnchanged(item)
}

// refuseRead answers a read with 304 or 412 if one of its conditions is false, and reports whether it did.
func (c *call) refuseRead() bool {
	switch c.conditions.failed(c.version) {
	case "If-Match":
		c.problem(http.StatusPreconditionFailed, nil, &store.Error{Code: store.Conflict, Msg: "the condition of If-Match is false", Try: "the request without If-Match"})
	case "If-None-Match":
		c.w.WriteHeader(http.StatusNotModified)
	default:
		return false
	}
	return true
}

// writeFunc writes the key of a request.
type writeFunc func(context.Context, ...client.Option) (client.Result, error)

// writeIf calls write so that it is applied only if the conditions of the request hold. Otherwise it returns
// Conflict and what the key holds.
func (c *call) writeIf(write writeFunc) (client.Result, error) {
	if !c.conditions.given() {
		return write(c.Context(), c.opts...)
	}
	if condition := c.conditions.asOption(); condition != nil {
		return write(c.Context(), append(c.opts, condition)...)
	}
	limit := context.WithTimeout
	if c.timeout == 0 {
		limit = deadline.WithSoft
	}
	ctx, cancel := limit(c.Context(), cmp.Or(c.timeout, defaultTimeout))
	defer cancel()
	for range maxEvaluations {
		// The session makes the write fail if the group is restored after this read.
		item, err := c.keyspace.Get(ctx, c.key, client.In(c.session))
		if err != nil {
			e := storeerr.Copy(err)
			e.Call.Name, e.Call.Write = strings.ToLower(c.Method), true
			hint.ForWrite(e)
			return client.Result{}, e
		}
		if item.Proof.Role == replies.APRole {
			return client.Result{}, &store.Error{Code: store.Unsupported, Msg: "writes to an ap keyspace have no conditions", Try: "Kv-Context, or a cp keyspace"}
		}
		if header := c.conditions.failed(versionOf(item.Found, item.Revision, item.Value)); header != "" {
			seen := client.Result{Found: item.Found, Revision: item.Revision, Value: item.Value, Proof: item.Proof}
			return seen, &store.Error{Code: store.Conflict, Msg: "the condition of " + header + " is false"}
		}
		if result, err := write(ctx, append(c.opts, c.conditions.guard(item))...); !errors.Is(err, store.Conflict) {
			return result, err
		}
	}
	return client.Result{}, &store.Error{
		Code: store.Overloaded, Msg: fmt.Sprintf("the key has changed %d times while the condition was evaluated", maxEvaluations),
		Try: "again in a moment", RetryAfter: retryAfter,
	}
}
