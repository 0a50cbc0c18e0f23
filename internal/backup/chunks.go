package backup

// Chunks is a reader of a stream that arrives in messages.
type Chunks struct {
	// Next returns the bytes of the next message, or io.EOF after the last one.
	Next func() ([]byte, error)
	rest []byte
}

func (c *Chunks) Read(b []byte) (n int, err error) {
	for len(c.rest) == 0 {
		if c.rest, err = c.Next(); err != nil {
			return 0, err
		}
	}
	n = copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}
