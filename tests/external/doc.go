// Package external tests the parts of dialkv that work with other programs: the HTTP API behind nginx, alerts and
// the dashboard in promtool, experiments that run programs, and the exercises and builds of the Go tool.
package external
