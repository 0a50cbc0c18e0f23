// Package history defines the record of a test run: the requests of clients and their answers, the
// faults, and the contents of each replica at the end.
//
// A history is a file of JSON lines. An operation has two lines with the same op_id: "invoke",
// which is written before the first byte of the request is sent, and "complete", which is written
// after the last byte of the answer was read. An operation without a second line has an unknown
// outcome. "fault" lines mark the beginning and the end of a fault. A "dump" line has the contents
// of one key on one replica. A "dump-end" line ends the dump of a node and keyspace, so that an
// empty replica is recorded, too.
//
//	{"seq":17,"t_ns":4210000000,"type":"invoke","op_id":8,"process":3,"session":"s1","op":"get","keyspace":"orders","mode":"cp","key":"k3","level":"strong"}
//	{"seq":21,"t_ns":4214000000,"type":"complete","op_id":8,"outcome":"ok","found":true,"value":"v12","revision":12}
//	{"seq":30,"t_ns":5000000000,"type":"fault","fault":"partition","phase":"begin","detail":"n1,n2|n3,n4,n5"}
//	{"seq":90,"t_ns":9000000000,"type":"dump","node":"n1","keyspace":"orders","key":"k3","value":"v12","revision":12}
//	{"seq":91,"t_ns":9000000000,"type":"dump-end","node":"n1","keyspace":"orders","revision":31}
//
// Only seq orders events. If no line has one, only the lines of each session are in order. t_ns is for
// durations and diagrams. The operations of a session are ordered if they do not overlap. An operation
// without a session is not ordered with any other. Unknown fields are kept and ignored.
//
// The last line may say how the history was judged: see Judgement.
package history
