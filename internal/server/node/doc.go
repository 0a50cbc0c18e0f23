// Package node builds a node from its parts, runs them, and closes them in order. The same code runs as a
// process, with other nodes in one process, and in virtual time. Only this package and its parts import
// both engines, store/cp and store/ap.
//
// # Files
//
//	config.go    Config and its defaults
//	memory.go    divides Config.Memory among the caches and buffers
//	node.go      Open and Run: the order of start and stop
//	wiring.go    creates the parts and connects them
//	readiness.go decides whether the node is ready, for all traffic and for ap
//	status.go    the status and the version
//	metrics.go   declares the metrics of a node, and says how to add one
//	security.go  the node's certificate, and the audit log
//	recovery.go  repairs the directories of stopped nodes after the loss of a majority
//
// # Parts
//
// Each part is a package below internal. It owns its state, gets what it needs through its Config, and
// imports only parts that are listed below it.
//
//	frontends   the servers for health and metrics, the page, the HTTP API and the Redis protocol
//	admin       the handlers of the admin API
//	migration   moves a keyspace to other groups, or to another mode
//	quota       the sizes of keyspaces, compared with their quotas
//	sessions    dependencies of sessions between groups
//	placement   changes the members and the leaders of groups; balances the cluster; drains the node
//	topology    the description of the cluster that clients get
//	replicas    opens, runs and closes the replicas on this node
//	gossipkeys  the keys that encrypt gossip
//	join        starts or joins a cluster, has other nodes check the data directory, and records the cluster version
//	catalog     the replicated records of nodes, keyspaces and users
//	peers       the addresses and the status of other nodes
//	datadir     opens the data directory unless it has lost data (DESIGN.md), and keeps the node's own records
//	stage       goroutines that stop together
package node
