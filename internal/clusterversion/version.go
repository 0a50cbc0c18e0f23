// Package clusterversion defines the version of a cluster, and what each version allows.
//
// The version only grows, and kvctl cluster upgrade raises it. Once a cluster has a version, no release
// that does not know this version can run on one of its data directories, or join it. So a node may use
// everything that the version allows, however old its knowledge of the version is.
//
// To add a version, add a [Feature] with that number to the table below, and to the one in docs/compatibility.md.
package clusterversion

// Version is the version of a cluster. It is 0 if it is not known.
type Version uint32

// First is the version of the releases 0.1.0 and 0.2.0. It allows no Feature.
const First Version = 1

// Oldest is the oldest version at which this release runs. A data directory that does not use it yet is
// raised to Newest when its node starts.
const Oldest Version = 6

// Newest is the newest version that this release knows. New clusters have it.
var Newest = table[len(table)-1].since

// Feature is something that the releases before a certain version would misread, ignore or refuse.
type Feature uint8

// The features, in the order of their versions.
const (
	LargeValues Feature = iota
	SnapshotMarkers
	DeletePrefix
	TTLWrites
	LongTransactions
	ManyGroups
	Floor
	Holdings
	Balancing
	LockLeases
	FirstRevision
	SharedWatches
	CompareDeleted
	MemoryClosures
	Receipts
	CompactActors
	Signatures
	ManyGroupDeps
	Quotas
	Migrations
	StoredSizes
	LeaderZone
	ProgressReports
	LeaseExtensions
	LongCopyNames
	EntryBudgets
)

var table = [...]struct {
	since Version
	text  string
}{
	LargeValues:      {2, "storing a large value once"},
	SnapshotMarkers:  {2, "Raft snapshots without a copy of the state"},
	DeletePrefix:     {2, "deleting a prefix with one command"},
	TTLWrites:        {2, "writes of TTLs other than a plain put"},
	LongTransactions: {2, "more than 128 steps or comparisons in a transaction"},
	ManyGroups:       {2, "more than 16 groups in a keyspace"},
	Floor:            {2, "moving the dependencies of sessions to the catalog"},
	Holdings:         {2, "asking a node about many groups with one call"},
	Balancing:        {2, "balancing replicas"},
	LockLeases:       {3, "keeping the lease of a lock when somebody deletes its key"},
	FirstRevision:    {3, "high revisions in a keyspace whose name was deleted before"},
	SharedWatches:    {3, "one stream for many watches of a Go client"},
	CompareDeleted:   {3, "comparing the revision at which a key was deleted"},
	MemoryClosures:   {4, "closing actors in keyspaces in memory"},
	Receipts:         {4, "shortening sessions in keyspaces without fsync"},
	CompactActors:    {5, "compacting counters, and version vectors while a member is away"},
	Signatures:       {5, "signing the revisions in session tokens"},
	ManyGroupDeps:    {5, "dependencies of a cp group in more than 31 groups"},
	Quotas:           {5, "a quota for a keyspace"},
	Migrations:       {5, "changing the groups, mode, w or read-only setting of a keyspace"},
	StoredSizes:      {5, "storing the size of each replica"},
	LeaderZone:       {5, "a preferred zone for the leaders of a keyspace"},
	ProgressReports:  {6, "progress reports and smaller heartbeats between cp replicas"},
	LeaseExtensions:  {6, "renewing a lease without waiting for the log"},
	LongCopyNames:    {6, "concurrent migrations of keyspaces whose names share 45 bytes"},
	EntryBudgets:     {7, "a limit on the work of each cp log entry"},
}

// Allows reports whether a cluster of version v may use f.
func (v Version) Allows(f Feature) bool { return v >= f.Since() }

// Since returns the first version that allows f.
func (f Feature) Since() Version { return table[f].since }

// String describes f as the manual does.
func (f Feature) String() string { return table[f].text }

// Step is the progress of a cluster or of a data directory through the versions. Each version after the
// first takes two steps: it is prepared, and then used. Step 1 uses version 1, step 2 also prepares version 2,
// step 3 uses version 2, and so on. The steps up to 3 are the values of kvpb.Format.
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
