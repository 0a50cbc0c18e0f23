// Package clustertest tests package redis against whole clusters. It has a directory of its own to
// shorten builds: see "Write tests" in CONTRIBUTING.md.
package clustertest
