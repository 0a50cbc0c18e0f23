version: 1.0.0
title: Split brain, and why there is none
description: >-
  A partition separates a leader from the majority, and the leader does not know it yet. The other
  nodes elect a new leader. For a moment, two nodes believe that they lead. What prevents two
  conflicting histories?
tags: [cp, partition, leader, linearizable]
remember: >-
  A leader that cannot reach a majority can confirm neither a write nor a strong read, so there is
  only one history.
cluster:
  nodes: 5
  keyspaces:
    - {name: stock, mode: cp}
steady-state-hypothesis:
  title: one leader, one history
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: stock agrees
      converged: stock
      tolerance: true
method:
  - name: n1 leads stock
    transfer-leader: {keyspace: stock, to: n1}
  - name: seven are left
    put: {at: n1, key: stock/chairs, value: "7"}
    tolerance: {outcome: ok}
  - name: everybody has it
    converged: stock
    tolerance: true
  - say: n1 is the leader. Now a partition separates n1 and n2 from the other nodes. At the same moment, one customer buys a chair at n1, and another customer asks n1 how many chairs are left.
    name: n1 leads still
    transfer-leader: {keyspace: stock, to: n1}
  - name: cut the leader off
    partition: "n1,n2|n3,n4,n5"
  - name: a sale at the old leader
    put: {at: n1, key: stock/chairs, value: "6 by n1", timeout: 1s}
    background: true
  - predict:
      ask: n1 was the leader when the network was cut, and it has the number of chairs. Does it answer a strong read?
      choices: [yes with 7, not before a majority has agreed]
      answer: not before a majority has agreed
      why: For a strong read, the leader must confirm with a majority that it still leads. n1 can reach only n2, which is not enough.
    name: the old leader proves nothing
    get: {at: n1, key: stock/chairs, level: strong, timeout: 1s}
    tolerance: {code: Unavailable}
  - predict:
      ask: What is the customer told who bought a chair at n1?
      choices: [done, not done, that nobody knows]
      answer: that nobody knows
      why: n1 may have written the sale to its log, and a later leader may still commit it. So n1 reports the outcome as unknown.
    name: the sale at the old leader is not acknowledged
    await: a sale at the old leader
    tolerance: {outcome: unknown}
  - name: the majority elects another
    leader: {keyspace: stock, among: [n3, n4, n5]}
    tolerance: {type: regex, pattern: "^n[345]$"}
  - name: a sale at the majority
    put: {at: n4, key: stock/chairs, value: "6 by n4", timeout: 10s}
    tolerance: {outcome: ok}
  - name: it can be read there
    get: {at: n5, key: stock/chairs, level: strong}
    tolerance: {value: "6 by n4"}
  - name: the other side shows the past to who asks for it
    get: {at: n1, key: stock/chairs, level: eventual}
    tolerance: {value: "7", level_served: eventual}
  - say: The partition is over. The old leader becomes a follower and copies the log of the new leader.
    name: heal
    heal: {}
  - name: one history
    get: {at: n1, key: stock/chairs, level: strong, timeout: 10s}
    tolerance: {value: "6 by n4"}
  - name: the checkers agree
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
