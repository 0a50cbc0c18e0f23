// Package clustertest tests package httpapi against whole clusters. It has a directory of its own to
// shorten builds: see "Build and test" in ARCHITECTURE.md.
package clustertest
