//go:build !windows

package cli

import "os"

// EnableEscapes does nothing: terminals of this system obey escape sequences.
func EnableEscapes(...*os.File) {}
