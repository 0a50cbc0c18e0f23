// Package token encodes what a client's session has seen.
//
// A session must be shown what it has read and written, at any replica. For each group, a [Token]
// has two version vectors: one for reads and one for writes. [Token.For] returns the part that a
// level needs (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", PDIS
// 1994), as a [store.Entry].
//
// A token belongs to a cluster and its epoch, and has a checksum. It is not secret and not trusted:
// one with impossible contents costs only its holder a wait. Only the revisions that a [SigningKey] has signed
// need no other proof.
//
// The write context of a key has a similar form and another meaning: what was read of this key.
// [SealContext] encodes it.
package token

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"sort"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Limits of an encoded token. A larger one is refused, because forgetting a part of it would silently
// break its guarantees. Clients have a node shorten a token long before.
const (
	MaxBytes  = 4 << 10
	MaxString = (MaxBytes*8 + 5) / 6 // of String
)

// maxLongBytes limits a token that only a client reads. A position in an ap keyspace has an entry for each group,
// and cannot be shortened. A node gets one entry of it.
const maxLongBytes = 64 * MaxBytes

// The first byte is the kind and the version.
const (
	tokenForm   = 1
	contextForm = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Token is what a session has seen. The zero Token is empty, belongs to no cluster, and encodes to
// no bytes. It is not safe for concurrent use, and a copy shares memory with it.
type Token struct {
	Cluster string // 32 hex digits
	Epoch   uint64
	seen    vector
	// givenUp has a record for each component that the session has given up. Its read is the number that was given up,
	// and its write the number that was kept.
	givenUp vector
	encoded encoding // of the token as it is, if it has any bytes
}

// encoding caches the last result of Encode.
type encoding struct {
	cluster string
	epoch   uint64
	bytes   []byte
}

// progress is how far a session has read and written one sequence of a group's writes.
type progress struct {
	group store.GroupID
	// id names the sequence. On ap it is an actor. On cp it is the group's epoch.
	id uint64
	// read and write are the N of a dot, or a revision. At least one is above zero.
	read, write uint64
	// signature is a node's proof that the larger number exists, or 0.
	signature uint64
}

func (m progress) append(b []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(binary.BigEndian.AppendUint64(b, m.id), m.read), m.write)
}

// vector is a list of components, ordered by group and ID.
type vector []progress

// search returns the position that a component has or would have.
func (v vector) search(group store.GroupID, id uint64) (int, bool) {
	i := sort.Search(len(v), func(i int) bool { return !v[i].dependency().before(dependency{group, Component{ID: id}}) })
	return i, i < len(v) && v[i].group == group && v[i].id == id
}

// raise raises the numbers of a component to at least those of m, and reports whether that has changed v.
func (v *vector) raise(m progress) bool {
	list := *v
	i, known := list.search(m.group, m.id)
	switch {
	case known && (m.read > list[i].read || m.write > list[i].write):
		if m.dependency().N > list[i].dependency().N {
			list[i].signature = m.signature
		}
		list[i].read, list[i].write = max(m.read, list[i].read), max(m.write, list[i].write)
	case !known && (m.read > 0 || m.write > 0):
		*v = slices.Insert(list, i, m)
	default:
		return false
	}
	return true
}

func (t *Token) raise(m progress) {
	if t.seen.raise(m) {
		t.encoded = encoding{}
	}
}

// groups yields the components of each group, in order.
func (v vector) groups() iter.Seq2[store.GroupID, []progress] {
	return func(yield func(store.GroupID, []progress) bool) {
		for first, end := 0, 0; first < len(v); first = end {
			group := v[first].group
			for end < len(v) && v[end].group == group {
				end++
			}
			if !yield(group, v[first:end]) {
				return
			}
		}
	}
}

// Read records that the session has read the state of a group that entry describes.
func (t *Token) Read(group store.GroupID, entry store.Entry) error {
	components, err := DecodeEntry(entry)
	for _, c := range components {
		t.raise(progress{group: group, id: c.ID, read: c.N})
	}
	return err
}

// Wrote records an acknowledged write of the session, which entry covers.
func (t *Token) Wrote(group store.GroupID, entry store.Entry) error {
	components, err := DecodeEntry(entry)
	for _, c := range components {
		t.raise(progress{group: group, id: c.ID, write: c.N})
	}
	return err
}

// Fold removes components that were sent and that the answer covers by a number of closed actors.
// The answer covers everything that was sent, so what it does not name was closed.
func (t *Token) Fold(group store.GroupID, sent, came store.Entry) error {
	had, err := DecodeEntry(sent)
	if err != nil {
		return err
	}
	now, err := DecodeEntry(came)
	if err != nil {
		return err
	}
	named := make(map[uint64]uint64, len(now))
	for _, c := range now {
		named[c.ID] = c.N
	}
	if named[ClosedID] == 0 {
		return nil
	}
	t.encoded = encoding{}
	for _, c := range had {
		i, known := t.seen.search(group, c.ID)
		if !known || named[c.ID] > 0 || c.ID >= ClosedSum || max(t.seen[i].read, t.seen[i].write) > c.N {
			continue
		}
		m := t.seen[i]
		t.seen = slices.Delete(t.seen, i, i+1)
		for _, by := range now {
			t.raiseClosure(m, by)
		}
	}
	return nil
}

// raiseClosure adds a component of closures in place of an actor, as read or written like that. It ignores other
// components.
func (t *Token) raiseClosure(actor progress, c Component) {
	if c.OfClosures() {
		t.raise(progress{group: actor.group, id: c.ID, read: c.N * min(actor.read, 1), write: c.N * min(actor.write, 1)})
	}
}

// Merge adds what another token of the same cluster and epoch has seen.
func (t *Token) Merge(u Token) error {
	if t.Cluster == "" {
		t.Cluster, t.Epoch = u.Cluster, u.Epoch
	}
	if err := u.Check(t.Cluster, t.Epoch); err != nil {
		return err
	}
	t.giveUpLike(u)
	for _, m := range u.seen {
		t.raise(m)
	}
	return nil
}

// For returns what a replica must cover to serve the session at a level: nothing for eventual, the
// reads for monotonic, the writes for read-your-writes, and both for all others and for writes.
func (t *Token) For(group store.GroupID, level store.Level) store.Entry {
	if level == store.Eventual {
		return nil
	}
	components := make([]Component, 0, fewComponents)
	for _, m := range t.seen {
		if m.group != group {
			continue
		}
		n := max(m.read, m.write)
		switch level {
		case store.Monotonic:
			n = m.read
		case store.ReadYourWrites:
			n = m.write
		}
		components = append(components, Component{ID: m.id, N: n})
	}
	return EncodeEntry(components)
}

// Check returns an error if the token is of another cluster, or from before a restore.
func (t *Token) Check(cluster string, epoch uint64) error {
	return check("token", t.Cluster, t.Epoch, cluster, epoch)
}

func check(what, cluster string, epoch uint64, wantCluster string, wantEpoch uint64) error {
	if cluster == "" || cluster == wantCluster && epoch == wantEpoch {
		return nil
	}
	try := "a new session: what the old one saw does not exist here"
	if what == "context" {
		try = "the context of a read of this key here"
	}
	return &store.Error{
		Code: store.TokenMismatch,
		Msg: fmt.Sprintf("the %s belongs to cluster %s epoch %d, but this is cluster %s epoch %d",
			what, format.ID(cluster), epoch, format.ID(wantCluster), wantEpoch),
		Try: try,
	}
}

// Encode returns the encoded token; nothing for one without a cluster. If the token exceeds its
// limits, the error is TooLarge. The result must not be changed.
func (t *Token) Encode() ([]byte, error) {
	if last := t.encoded; last.bytes != nil && last.cluster == t.Cluster && last.epoch == t.Epoch {
		return last.bytes, nil
	}
	b, err := t.append()
	if len(b) > MaxBytes {
		return nil, tooLarge("bytes", len(b), MaxBytes)
	}
	if err == nil {
		t.encoded = encoding{t.Cluster, t.Epoch, b}
	}
	return b, err
}

func (t *Token) append() ([]byte, error) {
	if t.Cluster == "" && len(t.seen) == 0 {
		return nil, nil
	}
	b, err := header(tokenForm, t.Cluster, t.Epoch)
	if err != nil {
		return nil, err
	}
	// The signatures get the space that the groups leave, but their place is among them.
	packed, body, count, split := t.pack(), make([]byte, 0, 1024), 0, 0
	for group, list := range packed.groups() {
		body = binary.AppendUvarint(appendGroup(body, group), uint64(len(list)))
		for _, m := range list {
			body = m.append(body)
		}
		if count++; compareGroups(group, signatureGroup) < 0 {
			split = len(body)
		}
	}
	end := len(body)
	if body = packed.appendSignatures(body, signedBytes-len(b)-end); len(body) > end {
		count++
	}
	b = binary.AppendUvarint(slices.Grow(b, len(body)+8), uint64(count))
	return seal(append(append(append(b, body[:split]...), body[end:]...), body[split:end]...)), nil
}

// Decode decodes the result of Encode. Other input is Invalid.
func Decode(b []byte) (Token, error) { return decode(b, MaxBytes) }

func decode(b []byte, limit int) (Token, error) {
	if len(b) == 0 {
		return Token{}, nil
	}
	if len(b) > limit {
		return Token{}, tooLarge("bytes", len(b), limit)
	}
	var t Token
	r := unseal(b, tokenForm, &t.Cluster, &t.Epoch)
	t.seen = make([]progress, 0, len(r.b)/12)
	var last store.GroupID
	for i := range r.count(limit/10, "groups") {
		group := r.group()
		r.check(i == 0 || compareGroups(last, group) < 0, "the groups are not in order")
		r.components(&t, group)
		last = group
	}
	r.check(len(r.b) == 0, "bytes are left over")
	if r.err != nil {
		return Token{}, r.invalid("token")
	}
	t.attachSignatures()
	t.unpack()
	return t, nil
}

func (r *reader) components(t *Token, group store.GroupID) {
	n := r.count(MaxBytes/10, "components")
	r.check(n > 0, "a group is empty")
	var last uint64
	for i := range n {
		m := progress{group: group, id: r.uint64(), read: r.uvarint(), write: r.uvarint()}
		r.check(i == 0 || last < m.id, "the components are not in order")
		r.check(m.read > 0 || m.write > 0, "a component is zero")
		if r.err != nil {
			return
		}
		t.seen, last = append(t.seen, m), m.id
	}
}

// String returns the token as unpadded base64url, for headers and cookies. Parse refuses the string
// of a token that exceeds its limits.
func (t *Token) String() string {
	b, err := t.append()
	if err != nil {
		return err.Error()
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// Parse parses the result of String. The empty string is the zero token.
func Parse(s string) (Token, error) { return parse(s, MaxBytes) }

// ParseLong is Parse for a token that may be too long to be sent to a node.
func ParseLong(s string) (Token, error) { return parse(s, maxLongBytes) }

func parse(s string, limit int) (Token, error) {
	if most := base64.RawURLEncoding.EncodedLen(limit); len(s) > most {
		return Token{}, tooLarge("characters", len(s), most)
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil {
		return Token{}, &store.Error{Code: store.Invalid, Msg: "the token is not base64url", Try: "the token exactly as it was given out", Cause: err}
	}
	return decode(b, limit)
}

func header(form byte, cluster string, epoch uint64) ([]byte, error) {
	const usualSize = 96 // of a token or a context
	b, ok := appendCluster(append(make([]byte, 0, usualSize), form), cluster)
	if !ok {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the cluster id %.40q is not 32 lower-case hex digits", cluster)}
	}
	return binary.AppendUvarint(b, epoch), nil
}

// appendCluster appends the bytes of a cluster ID, and reports whether it has 32 lower-case hex digits.
func appendCluster(b []byte, cluster string) (_ []byte, ok bool) {
	var id [16]byte
	if len(cluster) != 2*len(id) {
		return nil, false
	}
	for i := range id {
		high, low := digitValues[cluster[2*i]], digitValues[cluster[2*i+1]]
		if high|low == noDigit {
			return nil, false
		}
		id[i] = high<<4 | low
	}
	return append(b, id[:]...), true
}

const noDigit = 0xff

// digitValues has the value of each lower-case hex digit, and noDigit for other bytes.
var digitValues = func() (values [256]byte) {
	for c := range values {
		values[c] = noDigit
	}
	for value, c := range "0123456789abcdef" {
		values[c] = byte(value)
	}
	return values
}()

func seal(b []byte) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// unseal checks the form and the checksum, reads the header, and returns a reader of the rest.
func unseal(b []byte, form byte, cluster *string, epoch *uint64) *reader {
	r := &reader{b: b}
	r.check(len(b) > 4, "it ends too early")
	r.check(len(b) > 0 && b[0] == form, "it is of another kind or version")
	if r.err != nil {
		return r
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	r.check(crc32.Checksum(body, castagnoli) == sum, "its checksum is wrong")
	r.b = body[1:]
	*cluster = hex.EncodeToString(r.take(16))
	*epoch = r.uvarint()
	return r
}

func appendGroup(b []byte, group store.GroupID) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, group.Keyspace), uint64(group.Shard))
}

func (r *reader) group() store.GroupID {
	keyspace, n := r.uvarint(), r.uvarint()
	r.check(n <= 1<<32-1, "a shard number is too large")
	return store.GroupID{Keyspace: keyspace, Shard: uint32(n)}
}

func compareGroups(a, b store.GroupID) int {
	return cmp.Or(cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Shard, b.Shard))
}

func tooLarge(of string, n, limit int) error {
	return &store.Error{
		Code: store.TooLarge,
		Msg:  fmt.Sprintf("the session's token would have %d %s, the limit is %d", n, of, limit),
		Try:  "again when a majority of the nodes is reachable, or a new session",
	}
}
