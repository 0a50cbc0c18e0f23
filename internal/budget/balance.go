package budget

import "github.com/dialkv/dialkv/internal/admission"

// Balance counts the messages of a connection that carries several at a time. Its Account holds only the bytes above
// Small. It is not safe for concurrent use.
type Balance struct {
	Account *Account
	bytes   int64
}

// Add counts n bytes that cannot be rejected. A negative n releases bytes.
func (b *Balance) Add(n int64) {
	b.Account.Add(b.beyondSmall(n))
	b.bytes += n
}

// Take counts a message of n bytes if there is room for it, and reports whether there was. It never rejects a small
// message.
func (b *Balance) Take(n int64) bool {
	more := b.beyondSmall(n)
	if n <= admission.Small || more == 0 {
		b.Add(n)
		return true
	}
	ok := b.Account.Take(more)
	if ok {
		b.bytes += n
	}
	return ok
}

// beyondSmall returns by how much n more bytes change what the account holds.
func (b *Balance) beyondSmall(n int64) int64 { return max(b.bytes+n, Small) - max(b.bytes, Small) }
