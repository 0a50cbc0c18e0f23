version: 1.0.0
title: A quorum is not linearizable
description: >-
  Many people think that a store is linearizable if each write and each read uses a majority (R +
  W > N). Here, two clients read from a majority while a write is in progress, and the later read
  returns the older value. A value that fewer replicas hold may or may not be returned.
tags: [ap, quorum, w, partition]
remember: >-
  Writing to a majority and reading from a majority is not enough for linearizability.
cluster:
  nodes: 5
  keyspaces:
    - {name: notes, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: notes agree
      converged: notes
      tolerance: true
method:
  - name: the old plan is everywhere
    put: {key: notes/plan, value: old plan, w: all}
    tolerance: {outcome: ok, acked: 5}
  - say: n1 can now send only a little data per second. A long new plan that is written there needs seconds to reach a majority.
    name: n1's links are slow
    narrow: {links: "n1->n2,n3,n4,n5", rate: 20000}
  - predict:
      ask: The new plan is written at n1, and Bob reads it there at level quorum. After him, Eve reads from n4, also at level quorum. Which plan does she see?
      choices: [the new plan, the old plan]
      answer: the old plan
      why: The three replicas that answer her do not have the new plan yet. In a linearizable store, a read never returns an older value than a read that ended before it began. Read repair, as in the ABD algorithm, would prevent this. Bob would write the new plan back to a majority before his read ends. dialkv does not do that.
    name: the new plan is on its way
    put: {at: n1, key: notes/plan, value: new plan, size: 60000, w: majority, timeout: 20s}
    background: true
  - name: Bob reads at n1
    get: {at: n1, key: notes/plan, level: quorum, session: bob}
    background: true
    pauses: {before: 300ms}
  - name: Eve reads the old plan after him
    get: {at: n4, key: notes/plan, level: quorum, session: eve}
    pauses: {before: 1}
    tolerance: {outcome: ok, value: old plan, level_served: quorum}
  - name: Bob had read the new one
    await: Bob reads at n1
    tolerance: {type: regex, pattern: ^new plan, target: value}
  - name: a majority has the new plan
    await: {activity: the new plan is on its way, within: 20s}
    tolerance: {outcome: ok}
  - name: n1's links are fast again
    heal: {}
  - name: v1 is everywhere
    put: {key: notes/n, value: v1, w: all}
    tolerance: {outcome: ok, acked: 5}
  - name: cut
    partition: "n1,n2|n3,n4,n5"
  - predict:
      ask: A client writes v2 at n1 and asks for a majority to hold it. Only two of the five nodes are on this side. What does n1 answer?
      choices: [ok, NotReplicated, nothing was written]
      answer: NotReplicated
      why: v2 is on two disks, and it will reach the other nodes later. NotReplicated means that the value was written, but fewer replicas than requested hold it.
    name: a majority does not hold v2
    put: {at: n1, key: notes/n, value: v2, w: majority, timeout: 1s}
    tolerance: {outcome: unknown, code: NotReplicated, wanted: 3}
  - name: v3 is acknowledged by one
    put: {at: n2, key: notes/n, value: v3, w: local}
    tolerance: {outcome: ok}
  - say: The rest of this lesson is about writes with W = 1. Then R + W is 4, which is not more than N = 5, so a read need not meet the replica that has the write.
    predict:
      ask: v3 was written to one replica and acknowledged. Now a client on the side of the majority reads at level quorum. Which value does it get?
      choices: [v1, v2, v3]
      answer: v1
      why: A quorum read is only guaranteed to return a value that a majority holds. A linearizable read would have to return v3, because the write of v3 ended before the read began.
    name: a quorum read shows less than was acknowledged
    get: {at: n4, key: notes/n, level: quorum}
    tolerance: {outcome: ok, value: v1, level_served: quorum}
  - name: on the small side there is no quorum
    get: {at: n1, key: notes/n, level: quorum, timeout: 1s}
    tolerance: {code: Unavailable}
  - name: nobody calls it strong
    get: {at: n4, key: notes/n, level: strong}
    tolerance: {code: LevelUnsupported}
  - name: heal
    heal: {}
  - name: notes are equal again
    converged: notes
    tolerance: true
  - predict:
      ask: The partition is over, and nobody has written since. The client repeats its quorum read. Which value does it get?
      choices: [v1, v2, v3]
      answer: v3
      why: No write began between the two reads, but they return different values. v3 reached the other nodes only after the partition.
    name: the write appears afterwards
    get: {at: n4, key: notes/n, level: quorum}
    tolerance: {value: v3}
  - name: the checkers agree with what was promised
    check: {claims: [staleness, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
