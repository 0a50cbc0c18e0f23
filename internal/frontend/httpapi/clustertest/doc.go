// Package clustertest tests package httpapi against whole clusters. It has a directory of its own to
// shorten builds: see "Write tests" in CONTRIBUTING.md.
package clustertest
