version: 1.0.0
title: No space left
description: >-
  The disk of one node is full, and then the disk of a second node. What can a node do that cannot
  store any data?
tags: [cp, ap, disk, durability]
remember: >-
  A node that cannot store a write must not confirm it.
cluster:
  nodes: 3
  keyspaces:
    - {name: orders, mode: cp}
    - {name: carts, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: orders agree
      converged: orders
      tolerance: true
    - name: carts agree
      converged: carts
      tolerance: true
method:
  - name: n1 leads orders
    transfer-leader: {keyspace: orders, to: n1}
  - name: an order
    put: {at: n1, key: orders/1, value: paid}
    tolerance: {outcome: ok}
  - say: n3 is a follower, and its disk is full. Now the next order is written.
    name: the disk of n3 is full
    fail-disk: {node: n3, how: full}
  - name: orders go on without it
    put: {at: n1, key: orders/2, value: paid too, timeout: 10s}
    tolerance: {outcome: ok}
  - predict:
      ask: n3 could not write the order to its disk. What has it done?
      choices: [kept it in memory, ended]
      answer: ended
      why: A node must not confirm what it cannot store. After a failed write, it also does not know what is on its disk, so it stops.
    name: n3 has ended
    status: n3
    tolerance: {code: Unavailable}
    pauses: {before: 1}
  - name: so do carts
    put: {at: n2, key: carts/u1, value: apple}
    tolerance: {outcome: ok}
  - say: Now the disk of n2 is full, too.
    name: the disk of n2 is full
    fail-disk: {node: n2, how: full}
  - predict:
      ask: n1 has space and is the leader. Does it accept an order?
      choices: [yes and tells the others later, it does not say that it is done]
      answer: it does not say that it is done
      why: An order is confirmed only when two of three nodes have it on disk. Only n1 can store it now.
    name: what one disk holds is not acknowledged
    put: {at: n1, key: orders/3, value: who knows, timeout: 2s}
    tolerance: {outcome: [unknown, fail]}
  - name: old orders can be read
    get: {at: n1, key: orders/2, level: eventual}
    tolerance: {value: paid too}
  - name: n1 goes on with carts
    put: {at: n1, key: carts/u2, value: pear}
    tolerance: {outcome: ok}
  - say: An operator frees disk space and starts both nodes again. They still have every write that they acknowledged, and they copy the writes they missed.
    name: there is room again
    fail-disk: {node: [n2, n3], how: well}
  - name: both are back
    start: [n2, n3]
  - name: orders are taken again
    put: {at: n2, key: orders/4, value: paid again, timeout: 20s}
    tolerance: {outcome: ok}
  - name: an old order is still there
    get: {at: n3, key: orders/2, level: strong}
    tolerance: {value: paid too}
  - name: nothing that was acknowledged is lost
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: room at the end
    fail-disk: {node: [n1, n2, n3], how: well}
  - name: everybody runs at the end
    start: [n1, n2, n3]
