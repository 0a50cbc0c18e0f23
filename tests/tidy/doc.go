// Package tidy has tests for rules of the source tree: which libraries a package must not depend on, and a few
// rules that a reviewer would otherwise have to repeat.
package tidy
