// Package tidy has tests for rules of the source tree: which packages may import which, and a few
// rules that a reviewer would otherwise have to repeat.
package tidy
