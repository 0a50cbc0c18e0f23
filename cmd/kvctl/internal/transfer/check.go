package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/rowfile"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// MaxBadRows is how many bad rows Check keeps.
const MaxBadRows = 20

// MaxCompared is the number of rows in which Check looks for repeated keys. Each takes 8 bytes.
const MaxCompared = 5_000_000

// A replica refuses a put that would leave more siblings under a key, or more bytes in them.
const (
	maxSiblings     = 64
	maxSiblingBytes = 5 << 20
)

// Checked is a file that was read to its end, and can be imported if it has no bad rows.
type Checked struct {
	Rows     int               // including the bad ones
	Bad      int               // rows that cannot be imported
	FirstBad []*rowfile.BadRow // at most MaxBadRows
	Skipped  int               // lines that are empty, titles or repeated headers
	// Repeated counts the rows that replace an earlier row, among the first MaxCompared rows.
	Repeated int

	file   *rowfile.File
	probes map[uint32]string // a key of each shard that the file writes to
}

// Check reads a file and finds the rows that the keyspace would refuse. It sends nothing. progress is
// called with the number of rows so far.
func (k *Keyspace) Check(file *rowfile.File, progress func(rows int)) (*Checked, error) {
	c := &Checked{file: file, probes: make(map[uint32]string)}
	targets := repeatCounter{seed: maphash.MakeSeed()}
	for row, err := range file.Rows() {
		err = k.checkRow(row, err)
		bad, isBad := errors.AsType[*rowfile.BadRow](err)
		switch {
		case isBad:
			if c.Bad++; c.Bad <= MaxBadRows {
				c.FirstBad = append(c.FirstBad, bad)
			}
		case err != nil:
			return nil, err
		default:
			c.probes[k.info.Shard(row.Key)] = row.Key
			targets.add(targetOf(row))
		}
		c.Rows++
		progress(c.Rows)
	}
	if c.Rows == 0 { // an export that was killed early looks like that of an empty keyspace
		k.Warn("the file has no rows; if that is unexpected, check the exit status of the command that wrote it")
	}
	for _, warning := range file.Summary.Warnings() {
		k.Warn(warning)
	}
	c.Skipped, c.Repeated = file.Summary.Skipped, targets.repeats()
	return c, nil
}

// repeatCounter counts repeated targets by their hashes. The chance that two of MaxCompared targets
// have the same hash is below one in a million.
type repeatCounter struct {
	seed   maphash.Seed
	hashes []uint64
}

func (c *repeatCounter) add(t target) {
	if len(c.hashes) < MaxCompared {
		c.hashes = append(c.hashes, maphash.Comparable(c.seed, t))
	}
}

// repeats returns the number of targets that equal an earlier one. It may be called once.
func (c *repeatCounter) repeats() int {
	slices.Sort(c.hashes)
	return len(c.hashes) - len(slices.Compact(c.hashes))
}

// checkRow returns the error with which a row was read, or else a *rowfile.BadRow if the keyspace
// would refuse the row.
func (k *Keyspace) checkRow(row rowfile.Row, readErr error) error {
	if readErr != nil {
		return readErr
	}
	if row.Key == "" { // the hint of CheckKey is for a command line
		return &rowfile.BadRow{Position: row.Position, Err: &store.Error{Code: store.Invalid, Msg: "the key is empty", Try: "a key in every row"}}
	}
	if err := cmp.Or(contract.CheckKey(row.Key), k.checkKind(row), k.checkValues(row)); err != nil {
		return &rowfile.BadRow{Position: row.Position, Err: store.AsError(err)}
	}
	return nil
}

// policies has the conflict policy that each kind of row needs, except single values.
var policies = map[rowfile.Kind]store.Policy{rowfile.Siblings: store.Siblings, rowfile.Members: store.Set, rowfile.Fields: store.Map}

func (k *Keyspace) checkKind(row rowfile.Row) error {
	needed, special := policies[row.Kind]
	switch {
	case special && needed != k.info.Policy:
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the row has %v, which keyspace %s cannot hold", row.Kind, k.info.Name),
			Try: "kvctl keyspace create NAME --mode ap --conflict " + needed.String(),
		}
	case !special && k.info.Policy.Fields():
		return &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the row has a value, and keyspace %s holds %v", k.info.Name, k.Kind()),
			Try: fmt.Sprintf(`a keyspace of another kind, or rows with "%v"`, k.Kind()),
		}
	}
	return nil
}

func (k *Keyspace) checkValues(row rowfile.Row) error {
	switch {
	case k.info.Policy == store.Counter:
		_, err := counterOf(row)
		return err
	case k.info.Policy.Fields():
		return checkFields(row)
	case len(row.Values) > maxSiblings:
		return &store.Error{Code: store.TooLarge, Msg: fmt.Sprintf("the row has %d siblings, the limit is %d", len(row.Values), maxSiblings), Try: "kvctl conflicts resolve, before the export"}
	}
	for _, v := range row.Values {
		if err := contract.CheckValue(v.Data); err != nil {
			return err
		}
	}
	if size := row.Size() - len(row.Key); size > maxSiblingBytes {
		return &store.Error{
			Code: store.TooLarge, Try: "fewer or smaller siblings",
			Msg: fmt.Sprintf("the siblings have %d bytes together, the limit is %d", size, maxSiblingBytes),
		}
	}
	return nil
}

func checkFields(row rowfile.Row) error {
	if size := row.Size() - len(row.Key); len(row.Values) > store.MaxFields || size > store.MaxValue {
		return &store.Error{
			Code: store.TooLarge, Try: "several keys",
			Msg: fmt.Sprintf("the row has %d %v of %d bytes, the limits are %d and %d", len(row.Values), row.Kind, size, store.MaxFields, store.MaxValue),
		}
	}
	seen := make(map[string]bool, len(row.Values))
	for _, v := range row.Values {
		if err := contract.CheckField(v.Name); err != nil {
			return err
		}
		if seen[v.Name] {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the name %.40q is in the row twice", v.Name), Try: "each name once"}
		}
		seen[v.Name] = true
	}
	return nil
}

// counterOf returns the sum that a row gives its counter.
func counterOf(row rowfile.Row) (int64, error) {
	v := row.Values[0]
	sum, err := strconv.ParseInt(strings.TrimSpace(string(v.Data)), 10, 64)
	switch {
	case err != nil:
		return 0, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the value %.40q of a counter is not a whole number of 64 bits", v.Data),
			Try: "digits without separators, such as -1200",
		}
	case v.TTL != 0:
		return 0, &store.Error{Code: store.Invalid, Msg: "a counter has no TTL", Try: "the row without ttl_ms"}
	}
	return sum, nil
}
