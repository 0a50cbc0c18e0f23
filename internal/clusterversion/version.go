// Package clusterversion defines the version of a cluster, and what each version allows.
//
// The version only grows, and kvctl cluster upgrade raises it. Once a cluster has a version, no release
// that does not know this version can run on one of its data directories, or join it. So a node may use
// everything that the version allows, however old its knowledge of the version is.
//
// To add a version, raise [Newest], and add a [Feature] with that number.
package clusterversion

// Version is the version of a cluster. It is 0 if it is not known.
type Version uint32

// First is the version of data directories and catalogs that record no upgrade.
const First Version = 1

// Oldest is the oldest version at which this release runs. A data directory that does not use it yet is
// raised to Newest when its node starts.
const Oldest Version = 6

// Newest is the newest version that this release knows. New clusters have it.
const Newest Version = 7

// Feature is something that the releases before a certain version would misread, ignore or refuse. Its value is
// that version.
type Feature Version

// EntryBudgets is the limit on the work of each cp log entry.
const EntryBudgets Feature = 7

// Step is the progress of a cluster or of a data directory through the versions. Each version after the
// first takes two steps: it is prepared, and then used. Step 1 uses version 1, step 2 also prepares version 2,
// step 3 uses version 2, and so on.
//
// A cluster takes a step only when all its nodes have taken the one before. So no node uses a version while
// a release without it can still start on any directory of the cluster.
type Step uint32

// Step returns the step at which v comes into use.
func (v Version) Step() Step { return Step(2*v - 1) }

// Version returns the version that is in use at s.
func (s Step) Version() Version { return Version((s + 1) / 2) }

// Required returns the version that a release must know to run at s.
func (s Step) Required() Version { return Version(s/2 + 1) }
