version: 1.0.0
title: The leader that stood still
description: >-
  The disk of a leader stops responding, as can happen when a virtual machine is moved. The other
  nodes elect a new leader. Then a client reads from the old leader, which still believes that it
  leads.
tags: [cp, leader, pause, linearizable]
remember: >-
  No node can know by itself that it still leads. It has to ask a majority.
cluster:
  nodes: 5
  keyspaces:
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: one leader, one history
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: orders agree
      converged: orders
      tolerance: true
method:
  - name: n1 leads orders
    transfer-leader: {keyspace: orders, to: n1}
  - name: an order
    put: {key: orders/1, value: open}
    tolerance: {outcome: ok}
  - say: The disk of n1 stops in the middle of a write, and n1 is cut off from the other nodes. n1 still believes that it leads. The other nodes elect a new leader, and the order is closed there.
    name: the disk of n1 stands still
    slow-disk: {node: n1, by: 1m}
  - name: a write that gets stuck
    put: {at: n1, key: orders/2, value: stuck, timeout: 5s}
    background: true
  - name: n1 falls silent
    isolate: n1
    pauses: {before: 200ms}
  - name: another leads
    leader: {keyspace: orders, among: [n2, n3, n4, n5]}
  - name: the order is closed elsewhere
    put: {at: n4, key: orders/1, value: closed, timeout: 10s}
  - name: what n1 says of itself
    status: n1
  - predict:
      ask: A client reads the order from n1 at level strong. What does n1 return?
      choices: [open, closed, nothing]
      answer: nothing
      why: n1 was the leader a moment ago, but that does not prove that it still is. After the read has begun, n1 must confirm with a majority that it leads.
    name: the old leader proves nothing
    get: {at: n1, key: orders/1, level: strong, timeout: 1s}
    tolerance: {code: [Unavailable, NotLeader]}
  - name: the disk goes on
    slow-disk: {node: n1, by: 0s}
  - say: The disk works again, and n1 can reach the other nodes.
    name: heal
    heal: {}
  - name: it reads what the others wrote
    get: {at: n1, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: closed}
  - name: the checkers agree
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: the disk at the end
    slow-disk: {node: n1, by: 0s}
  - name: heal at the end
    heal: {}
