package localcluster

import "github.com/dialkv/dialkv/internal/protocol/kvpb"

// KV returns the data API of one node, without routing and retries. A checker uses it to send one
// request twice. The cluster owns the connection, to which no fault applies.
func (m *Memory) KV(name string) (kvpb.KVClient, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return kvpb.NewKVClient(r.admin), nil
}

// KV returns the data API of one node, as for Memory.
func (p *Procs) KV(name string) (kvpb.KVClient, error) {
	conn, err := p.conn(name)
	if err != nil {
		return nil, err
	}
	return kvpb.NewKVClient(conn), nil
}
