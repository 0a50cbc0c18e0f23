package clienttest

import "github.com/dialkv/dialkv/client/internal/recording"

// Log returns the record of the cluster.
func (c *Cluster) Log() *recording.Log { return c.log }

// SetLog replaces the record for Check and for new clients.
func (c *Cluster) SetLog(log *recording.Log) { c.log = log }
