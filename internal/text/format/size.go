package format

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// Size is a flag for a number of bytes. Its zero value is the empty text, and stands for the default.
type Size int64

// sizeUnits are the first letters of the units. All units are powers of 1024, as they are for Docker and
// systemd.
const sizeUnits = "KMGT"

var sizeSyntax = regexp.MustCompile(`^(\d+(?:\.\d+)?) *(?:([` + sizeUnits + `])I?)?B?$`)

func (*Size) Type() string { return "size" }

// Set accepts sizes such as 512m, 1Gi, 1 GB and 1.5GiB. A number without a unit counts bytes.
func (s *Size) Set(text string) error {
	if text == "" {
		*s = 0
		return nil
	}
	parts := sizeSyntax.FindStringSubmatch(strings.ToUpper(strings.TrimSpace(text)))
	if parts == nil {
		return errors.New("a size is a number and a unit, such as 512MiB or 1.5GiB")
	}
	bytes, err := strconv.ParseFloat(parts[1], 64)
	if unit := parts[2]; unit != "" {
		bytes = math.Ldexp(bytes, 10*(1+strings.Index(sizeUnits, unit)))
	}
	if err != nil || bytes >= 1<<50 {
		return errors.New("a size must be below 1024TiB")
	}
	*s = Size(math.Ceil(bytes))
	return nil
}

// String returns the size exactly, in the largest unit that divides it.
func (s Size) String() string {
	if s == 0 {
		return ""
	}
	n, unit := int64(s), "B"
	for i := 0; i < len(sizeUnits) && n%1024 == 0; i++ {
		n, unit = n/1024, sizeUnits[i:i+1]+"iB"
	}
	return fmt.Sprint(n, unit)
}

// RoundSize returns a number of bytes with one decimal, in the largest unit that it reaches.
func RoundSize(bytes uint64) string {
	for i := len(sizeUnits); i > 0; i-- {
		if n := math.Ldexp(float64(bytes), -10*i); n >= 1 {
			return fmt.Sprintf("%.1f %ciB", n, sizeUnits[i-1])
		}
	}
	return fmt.Sprintf("%d B", bytes)
}
