package datadir

// Format is how far a data directory, or a cluster, has changed to the current format of stored data. It
// only grows. The values are those of kvpb.Format, and the catalog stores them.
//
// A cluster takes the next step only when all its nodes have taken the one before. So no node writes or
// sends the new format while an earlier release can still start on any directory of the cluster.
type Format uint8

// The formats, in the order of an upgrade.
const (
	// OldFormat is read by earlier releases.
	OldFormat Format = 1 + iota
	// Prepared is refused by earlier releases. The node still writes the old format, because other nodes
	// may run such a release.
	Prepared
	// NewFormat is refused by earlier releases, and the node writes the current format.
	NewFormat
)

// Versions of the identity. Earlier releases refuse every version but the first.
const (
	oldVersion = 1
	newVersion = 2
)

// Format returns the format of the directory.
func (id Identity) Format() Format {
	switch {
	case id.Version != newVersion:
		return OldFormat
	case !id.Upgraded:
		return Prepared
	}
	return NewFormat
}

// RaiseFormat sets the format to f, unless it is further already. The caller must save the identity.
func (id *Identity) RaiseFormat(f Format) {
	if f >= Prepared {
		id.Version = newVersion
	}
	if f >= NewFormat {
		id.Upgraded = true
	}
}

// Legacy reports whether the engine of the directory must write the old format.
func (id Identity) Legacy() bool { return id.Format() < NewFormat }
