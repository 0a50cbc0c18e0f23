package tutorial

import (
	"fmt"
	"strings"
)

// oneFile is a flag that names an input file. It refuses a second file, which would replace the first unnoticed.
type oneFile string

func (f *oneFile) String() string { return string(*f) }
func (*oneFile) Type() string     { return "string" }

func (f *oneFile) Set(name string) error {
	if *f != "" && string(*f) != name {
		return fmt.Errorf("it takes one file, and already has %s", *f)
	}
	*f = oneFile(name)
	return nil
}

// fileList is a flag that may be repeated. An empty value names no file.
type fileList []string

func (f *fileList) String() string { return strings.Join(*f, " ") }
func (*fileList) Type() string     { return "string" }

func (f *fileList) Set(name string) error {
	if name != "" {
		*f = append(*f, name)
	}
	return nil
}
