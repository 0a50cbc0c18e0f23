package nemesis

// The faults: see Descriptions.
const (
	Partition = "partition"
	Isolate   = "isolate-leader"
	Ring      = "ring"
	OneWay    = "oneway"
	Away      = "away"
	Bridge    = "bridge"
	Reset     = "reset"
	Delay     = "delay"
	Jitter    = "jitter"
	Loss      = "loss"
	Duplicate = "duplicate"
	Reorder   = "reorder"
	Bandwidth = "bandwidth"
	Matrix    = "matrix"
	Late      = "late"
	ClientCut = "client-cut"

	Kill       = "kill"
	Zone       = "zone"
	Power      = "power"
	Restart    = "restart"
	Pause      = "pause"
	Succession = "succession"
	Down       = "down"
	Revive     = "revive"

	DiskSlow  = "disk-slow"
	DiskFull  = "disk-full"
	DiskError = "disk-error"
	DiskRead  = "disk-read"
	LogLost   = "log-lost"
	Torn      = "torn"
	Corrupt   = "corrupt"
	Stall     = "stall"

	Skew   = "skew"
	Hours  = "skew-hours"
	Strobe = "strobe"
	Jump   = "jump"

	Flood  = "flood"
	Memory = "memory"
	CPU    = "cpu"

	Upgrade = "upgrade"

	Transfer   = "transfer"
	Membership = "membership"
	Rebalance  = "rebalance"
	Wipe       = "wipe"
	Recover    = "recover"

	RecoverLossy    = "recover-lossy"
	SnapshotRestore = "snapshot-restore"
	BackupRestore   = "backup-restore"
	GroupLost       = "group-lost"

	Unmounted = "unmounted"
	Backup    = "backup"
	Clone     = "clone"
)

// Descriptions has one line about each fault.
var Descriptions = map[string]string{
	Partition:       "the network is split into a majority and a minority",
	Isolate:         "a leader is isolated, or any node if all keyspaces are ap",
	Ring:            "each node reaches a different majority",
	OneWay:          "a minority receives nothing from the others, but they receive what it sends",
	Away:            "one node is cut off for so long that the others may discard what it lacks",
	Bridge:          "two halves are partitioned, and one node reaches both",
	Reset:           "a partition whose connections fail with errors",
	Delay:           "links delay their traffic by varying times",
	Jitter:          "links delay each message by a random time",
	Loss:            "links lose packets; streams send lost data again",
	Duplicate:       "links deliver packets twice",
	Reorder:         "packets overtake each other",
	Bandwidth:       "links have little bandwidth",
	Matrix:          "the partition given by --cut",
	Late:            "connections to a node deliver seconds late, after their senders have timed out",
	ClientCut:       "clients are cut off from a minority, which still reaches the other nodes",
	Kill:            "kill -9 of a minority, then a restart",
	Zone:            "a third of the nodes lose their power",
	Power:           "all nodes lose their power at once, and their unsynced data",
	Restart:         "the nodes are shut down cleanly and started again, one after the other",
	Pause:           "SIGSTOP of a minority, then SIGCONT",
	Succession:      "a leader is killed, and every link is delayed from then on",
	Down:            "a node is killed with writes that only it holds, and stays down for seconds",
	Revive:          "a node is cut off, killed, and started again when the links are healed",
	DiskSlow:        "every sync of a minority takes longer",
	DiskFull:        "the disks of a minority are full, and the nodes exit",
	DiskError:       "writes and syncs of a minority fail, and the nodes exit",
	DiskRead:        "reads from the disks of a minority fail, and the nodes exit",
	LogLost:         "a node loses its log files, refuses to start, and is replaced",
	Torn:            "a minority is killed in the middle of a write, so that only a part of it is on disk",
	Corrupt:         "bits on a node's disk are flipped; the node exits and is replaced",
	Stall:           "a leader's disk hangs while it is cut off, so that it does not notice",
	Skew:            "the wall clocks of a minority are wrong by up to ten seconds",
	Hours:           "the wall clock of one node is wrong by hours",
	Strobe:          "a wall clock jumps ahead and back by seconds, many times a second",
	Jump:            "a node is cut off and restarted, with its clock set back",
	Flood:           "many open connections to a minority",
	Memory:          "a minority restarts with too little memory, and collects garbage constantly",
	CPU:             "a minority runs only a part of the time, as on an overloaded host",
	Upgrade:         "the nodes run the program of --other-binary in turn, and then their own again",
	Transfer:        "leaders transfer their groups to other members",
	Membership:      "a node leaves, and a new one takes its place",
	Rebalance:       "a node is added, a move to it is disturbed, and a node of that move is removed",
	Wipe:            "a node and its disk are lost, and a new node takes its place",
	Recover:         "a majority is lost and the rest is recovered; then the lost nodes come back",
	RecoverLossy:    "as recover, from nodes that lack acknowledged writes",
	SnapshotRestore: "the cp keyspaces are saved, and later rolled back to that state",
	BackupRestore:   "the keyspaces are backed up, deleted and restored",
	GroupLost:       "all members of a group are killed, and the group is recovered",
	Unmounted:       "a node starts without its disk and bootstraps a new cluster; later it gets its disk back",
	Backup:          "a node starts on an old copy of its disk; later it gets its own disk back",
	Clone:           "a node hangs and is started from a copy of its disk; later the original wakes up",
}
