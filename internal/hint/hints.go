package hint

// Hints about consistency levels, sessions and timeouts.
var (
	NoLeaderQuorum = define("NoLeaderQuorum", texts{
		Kvctl: "another node, a longer --timeout, or --level eventual; kvctl doctor looks for the cause",
		Go:    "another node, a later deadline or a longer client.WithTimeout, or client.At(client.Eventual); kvctl doctor looks for the cause",
		HTTP:  "another node, a longer Kv-Timeout, or Kv-Level: eventual; kvctl doctor looks for the cause",
		Redis: "another node, or a read at the level eventual; kvctl doctor looks for the cause",
	})
	NoReadQuorum = define("NoReadQuorum", texts{
		Kvctl: "another node, a longer --timeout, or --level causal; kvctl doctor looks for the cause",
		Go:    "another node, a later deadline or a longer client.WithTimeout, or client.At(client.Causal); kvctl doctor looks for the cause",
		HTTP:  "another node, a longer Kv-Timeout, or Kv-Level: causal; kvctl doctor looks for the cause",
		Redis: "another node, or a read at the level causal; kvctl doctor looks for the cause",
	})
	StaleCP = define("StaleCP", texts{
		Kvctl: "another node, a larger bound, or --level eventual",
		Go:    "another node, a larger bound, or client.At(client.Eventual)",
		HTTP:  "another node, a larger bound, or Kv-Level: eventual",
		Redis: "another node, a larger bound, or a read at the level eventual",
	})
	StaleAP = define("StaleAP", texts{
		Kvctl: "a larger bound, or --level causal; no replica can prove that it is fresher while a member is unreachable",
		Go:    "a larger bound, or client.At(client.Causal); no replica can prove that it is fresher while a member is unreachable",
		HTTP:  "a larger bound, or Kv-Level: causal; no replica can prove that it is fresher while a member is unreachable",
		Redis: "a larger bound, or a read at the level causal; no replica can prove that it is fresher while a member is unreachable",
	})
	NoStrongReads = define("NoStrongReads", texts{
		Kvctl: "--level causal, or a cp keyspace",
		Go:    "client.At(client.Causal), or a cp keyspace",
		HTTP:  "Kv-Level: causal, or a cp keyspace",
		Redis: "a read at the level causal, or a cp keyspace",
	})
	NoQuorumScans = define("NoQuorumScans", texts{
		Kvctl: "a get, or a scan with --level bounded:2s or causal",
		Go:    "a get, or a scan with client.Bounded or client.At(client.Causal)",
		HTTP:  "a GET of one key, or a scan with Kv-Level: bounded:2s or causal",
		Redis: "a GET, or a scan at the level bounded:2s or causal",
	})
	ReplicaBehind = define("ReplicaBehind", texts{
		Kvctl: "another node, or a longer --timeout",
		Go:    "another node, or a later deadline or a longer client.WithTimeout",
		HTTP:  "another node, or a longer Kv-Timeout",
		Redis: "another node",
	})
	SessionElsewhere = define("SessionElsewhere", texts{
		Kvctl: "a node on the side of the partition that the session last used, or a longer --timeout",
		Go:    "a node on the side of the partition that the session last used, or a later deadline or a longer client.WithTimeout",
		HTTP:  "a node on the side of the partition that the session last used, or a longer Kv-Timeout",
		Redis: "a node on the side of the partition that the session last used",
	})
	SessionWritesMissing = define("SessionWritesMissing", texts{
		Kvctl: "the node that has the writes, again later, a new session, or --level eventual if stale data is acceptable",
		Go:    "the node that has the writes, again later, a new session, or client.At(client.Eventual) if stale data is acceptable",
		HTTP:  "the node that has the writes, again later, a new session, or Kv-Level: eventual if stale data is acceptable",
		Redis: "the node that has the writes, again later, a new session, or a read at the level eventual if stale data is acceptable",
	})
	SessionWritesLost = define("SessionWritesLost", texts{
		Kvctl: "a new --session file, then read the session's keys again",
		Go:    "Client.GiveUp or Client.NewSession, then read the session's keys again",
		HTTP:  "a request without Kv-Session, which begins a new session",
		Redis: "a new connection, then read the keys again",
	})
	NoLeaderReached = define("NoLeaderReached", texts{
		Kvctl: "another node (--at NODE), or a longer --timeout; kvctl doctor looks for the cause",
		Go:    "another node (client.Config.At), or a later deadline or a longer client.WithTimeout; kvctl doctor looks for the cause",
		HTTP:  "another node, or a longer Kv-Timeout; kvctl doctor looks for the cause",
		Redis: "another node; kvctl doctor looks for the cause",
	})
)

// Hints about keys and writes.
var (
	EmptyKey = define("EmptyKey", texts{
		Kvctl: "KEYSPACE/KEY with at least one byte after the slash",
		Go:    "a key of at least one byte",
		HTTP:  "/v1/keyspaces/KEYSPACE/keys/KEY with at least one byte after the slash",
		Redis: "a key of at least one byte",
	})
	NeedsContext = define("NeedsContext", texts{
		Kvctl: `--context with the "context" that kvctl get KEYSPACE/KEY -o json prints, to replace the value; or put --blind, to add a second one`,
		Go:    "client.WithContext with the Item.Context of a read, or client.Blind",
		HTTP:  "the Kv-Context of a GET",
	})
	NeedsCounter = define("NeedsCounter", texts{
		Kvctl: "a keyspace with --conflict counter, or a cp keyspace",
		Go:    "a keyspace with the Policy store.Counter, or a cp keyspace",
		HTTP:  "a keyspace with the conflict policy counter, or a cp keyspace",
		Redis: "a keyspace with the conflict policy counter, or a cp keyspace",
	})
	NeedsSetOrMap = define("NeedsSetOrMap", texts{
		Kvctl: "a keyspace with --conflict set or --conflict map",
		Go:    "a keyspace with the Policy store.Set or store.Map",
		HTTP:  "a keyspace with the conflict policy set or map",
		Redis: "a keyspace with the conflict policy set or map",
	})
	NeedsMap = define("NeedsMap", texts{
		Kvctl: "a keyspace with --conflict map",
		Go:    "a keyspace with the Policy store.Map",
		HTTP:  "a keyspace with the conflict policy map",
		Redis: "a keyspace with the conflict policy map",
	})
	AddMember = define("AddMember", texts{
		Kvctl: "kvctl set add, which adds a member",
		Go:    "Keyspace.Add",
		HTTP:  `POST {"add": "MEMBER"}`,
		Redis: "kvctl set add, which adds a member",
	})
	PutField = define("PutField", texts{
		Kvctl: "kvctl map put, which sets a field",
		Go:    "Keyspace.PutField",
		HTTP:  `POST {"put_field": {"field": "FIELD", "value": "VALUE"}}`,
		Redis: "kvctl map put, which sets a field",
	})
	LockHeld = define("LockHeld", texts{
		Kvctl: "Lock, which waits for it",
		HTTP:  `again later, or a longer "wait"`,
	})
)

// Hints about keyspaces. An argument is the name of the keyspace.
var (
	ListKeyspaces = define("ListKeyspaces", texts{
		Kvctl: "kvctl keyspace list, kvctl cluster status",
		Go:    "Client.Keyspaces, kvctl cluster status",
		Redis: "kvctl keyspace list, kvctl cluster status",
	})
	CreateKeyspace = define("CreateKeyspace", texts{
		Kvctl: "kvctl keyspace list, or kvctl keyspace create %v --mode cp",
		Go:    "Client.Keyspaces, or Client.CreateKeyspace with the Name %v and the Mode store.CP",
		HTTP:  "GET /v1/keyspaces",
		Redis: "kvctl keyspace list, or kvctl keyspace create %v --mode cp",
	})
	NameTaken = define("NameTaken", texts{
		Kvctl: "another name, or kvctl keyspace delete %v",
		Go:    "another name, or Client.DeleteKeyspace of %v",
		HTTP:  "another name, or kvctl keyspace delete %v",
	})
	NameTakenInRestore = define("NameTakenInRestore", texts{
		Kvctl: "a new cluster, only other keyspaces of the backup, or kvctl keyspace delete %v",
		Go:    "a new cluster, only other keyspaces of the backup, or Client.DeleteKeyspace of %v",
	})
	NeedsMode = define("NeedsMode", texts{
		Kvctl: "--mode cp or --mode ap",
		Go:    "store.CP or store.AP as the Mode",
		HTTP:  `"cp" or "ap" as the mode`,
	})
	OnlyForAP = define("OnlyForAP", texts{
		Kvctl: "without those flags, or --mode ap",
		Go:    "no Policy, W and Durability, or the Mode store.AP",
		HTTP:  `the same without those fields, or "ap" as the mode`,
	})
	WNeedsAP = define("WNeedsAP", texts{
		Kvctl: "--mode ap together with --w",
		Go:    "the Mode store.AP together with W",
	})
	ReplicaCount = define("ReplicaCount", texts{
		Kvctl: "--replicas 3",
		Go:    "3 replicas, for example",
		HTTP:  "3 replicas, for example",
	})
)

// Hints about snapshots. The last argument is the number of groups.
var (
	VerifySnapshot = define("VerifySnapshot", texts{
		Kvctl: "kvctl snapshot verify FILE, or another snapshot",
		Go:    "client.VerifySnapshot, or another snapshot",
	})
	ForeignSnapshot = define("ForeignSnapshot", texts{
		Kvctl: "--from-anywhere, if that is what you mean",
		Go:    "client.FromAnywhere, if that is what you mean",
	})
	SnapshotGroups = define("SnapshotGroups", texts{
		Kvctl: "kvctl keyspace create NAME --mode cp --groups %v, then restore into that keyspace with --from-anywhere",
		Go:    "Client.CreateKeyspace with the Name NAME, the Mode store.CP and Groups %v, then restore into that keyspace",
	})
	SnapshotKeyspace = define("SnapshotKeyspace", texts{
		Kvctl: "kvctl keyspace create %v --mode cp --groups %v, then restore again",
		Go:    "Client.CreateKeyspace with the Name %v, the Mode store.CP and Groups %v, then restore again",
	})
)

// Hints about connections and authentication.
var (
	SeedFormat = define("SeedFormat", texts{
		Kvctl: "--seeds with addresses such as 10.0.0.1:7400",
		Go:    "client.Config.Seeds with addresses such as 10.0.0.1:7400",
	})
	SeedsOfOneCluster = define("SeedsOfOneCluster", texts{
		Kvctl: "--seeds of one cluster only; if the cluster was recreated, restart the client",
		Go:    "client.Config.Seeds of one cluster only; if the cluster was recreated, restart the client",
	})
	NothingListens = define("NothingListens", texts{
		Kvctl: "start the node, or check that --seeds is its --listen address",
		Go:    "start the node, or check that client.Config.Seeds has its listen address",
	})
	NotANode = define("NotANode", texts{
		Kvctl: "--seeds with the --listen address of a node, not its --gossip or --admin address. A node that uses TLS needs --certs",
		Go:    "client.Config.Seeds with the listen address of a node, not its gossip or admin address. A node that uses TLS needs client.Config.Certs",
	})
	NodeUnreachable = define("NodeUnreachable", texts{
		Kvctl: "kvctl cluster status; check that the node is running, and that this machine can reach its address",
		Go:    "kvctl cluster status; check that the node is running, and that the client can reach its address",
		HTTP:  "another node, or kvctl cluster status",
		Redis: "another node, or kvctl cluster status",
	})
	NodeWithoutTLS = define("NodeWithoutTLS", texts{
		Kvctl: "the same without certificates, or a node that was started with --certs",
		Go:    "the same without certificates, or a node that was started with certificates",
	})
	NeedsCA = define("NeedsCA", texts{
		Kvctl: "--certs with a directory that has the cluster's ca.crt",
		Go:    "client.Config.Certs with a directory that has the cluster's ca.crt",
	})
	NeedsCertificate = define("NeedsCertificate", texts{
		Kvctl: "--certs with a certificate of the cluster's CA",
		Go:    "client.Config.Certs with a certificate of the cluster's CA",
	})
	NeedsCredentials = define("NeedsCredentials", texts{
		Kvctl: "--certs with a certificate of the cluster's CA, or KV_TOKEN",
		Go:    "client.Config.Certs with a certificate of the cluster's CA, or client.Config.Token",
	})
	TokenOrCertificate = define("TokenOrCertificate", texts{
		Kvctl: "KV_TOKEN without a certificate",
		Go:    "client.Config.Token without a certificate",
	})
	TokenExposed = define("TokenExposed", texts{
		Kvctl: "a new token, because others may have read this one, and --certs",
		Go:    "a new token, because others may have read this one, and client.Config.Certs",
	})
)

// GoCall is the hint of a call that misuses the Go client. Its argument names what to use instead.
var GoCall = define("GoCall", texts{Kvctl: "%v"})

// Hints of package store. It imports only the standard library, so it repeats the IDs and the texts for Go.
var (
	_ = define("UnknownMode", texts{
		Kvctl: "--mode cp, where a minority rejects writes, or --mode ap, where every node accepts them",
		Go:    "the mode cp, where a minority rejects writes, or the mode ap, where every node accepts them",
		HTTP:  "the mode cp, where a minority rejects writes, or the mode ap, where every node accepts them",
	})
	_ = define("UnknownPolicy", texts{
		Kvctl: "--conflict with one of %v",
		Go:    "one of the policies %v",
		HTTP:  "one of the policies %v",
	})
	_ = define("UnknownDurability", texts{
		Kvctl: "--durability with one of %v",
		Go:    "one of the durabilities %v",
		HTTP:  "one of the durabilities %v",
	})
)
