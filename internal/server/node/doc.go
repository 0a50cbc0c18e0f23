// Package node builds a node from its parts, runs them, and closes them in order. Only this package
// imports both engines, store/cp and store/ap.
//
// A node starts a cluster or joins one, keeps a replica of the catalog, and opens and closes
// replicas of groups as the catalog says. The same code runs as a process, with other nodes in one
// process, and in virtual time.
package node
