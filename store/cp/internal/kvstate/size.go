package kvstate

// Size returns the bytes of the current keys and values. It is too low for a while after a snapshot has replaced
// the state: see Tidy.
func (m *Machine) Size() uint64 { return m.state.size.Bytes() }

// liveBytes returns how much the record adds to Machine.Size.
func (m recordMeta) liveBytes(keyLength int) int {
	if !m.exists() {
		return 0
	}
	return keyLength + m.size
}

// storedLiveBytes is liveBytes for the row of a record.
func storedLiveBytes(key, row []byte) int {
	m, _ := decodeMeta(row) // a read of the key reports the damage
	return m.liveBytes(len(key))
}
