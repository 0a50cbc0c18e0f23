version: 1.0.0
title: One slow disk, and two
description: >-
  The disk of one node becomes slow, and then the disk of a second node. A write does not wait for
  the slowest node, but it waits until a majority has it on disk.
tags: [cp, ap, disk, latency]
remember: >-
  A write waits for a majority of the disks, not for the slowest one.
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: orders, mode: cp}
    - {name: clicks, mode: ap, conflict: lww, durability: os}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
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
    put: {at: n1, key: orders/1, value: a}
    tolerance: {outcome: ok}
  - say: n3 is a follower. Each sync of its disk now takes a second longer.
    name: n3 is very slow
    slow-disk: {node: n3, by: 1s}
  - predict:
      ask: How long does a write take?
      choices: [as before, a second more]
      answer: as before
      why: The leader and n2 are a majority, so the write does not wait for n3.
    name: a write with one slow follower
    put: {at: n1, key: orders/1, value: b, timeout: 5s}
    tolerance: {outcome: ok, took_ms: [0, 999]}
  - say: Now each sync on n2 takes a twentieth of a second longer, too.
    name: n2 is slow, too
    slow-disk: {node: n2, by: 50ms}
  - predict:
      ask: How long does a write take with two slow followers?
      choices: [as before, a twentieth of a second more, a second more]
      answer: a twentieth of a second more
      why: The leader needs one follower that has the write on disk, and n2 is faster than n3. A write that did not wait for this sync would not be durable.
    name: a write with two slow followers
    put: {at: n1, key: orders/1, value: c, timeout: 10s}
    tolerance: {outcome: ok, took_ms: [50, 999]}
  - say: Writes to the keyspace clicks do not wait for the disk, because it was created with durability os. A crash can lose the latest writes.
    name: a write that waits for no disk
    put: {at: n3, key: clicks/1, value: x}
    tolerance: {outcome: ok, took_ms: [0, 999]}
  - name: the disks are well again
    slow-disk: {node: [n2, n3], by: 0s}
  - name: the last order
    get: {key: orders/1, level: strong}
    tolerance: {value: c}
  - name: the checkers agree
    check: {claims: [linearizable, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: the disks at the end
    slow-disk: {node: [n2, n3], by: 0s}
