version: 1.0.0
title: Full disks
description: >-
  The disk of one node is full, and then the disk of a second node. What can a node do when it cannot
  store any data?
tags: [cp, ap, disk, durability]
remember: A node that cannot store a write must not confirm it.
reach: Each request goes to the node in the story. A client does not try another.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 3
  keyspaces:
    - {name: orders, mode: cp}
    - {name: carts, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: orders, tolerance: true}
    - {converged: carts, tolerance: true}
method:
  - say: n1 is the leader of the orders (mode cp). Ada writes the first order.
    transfer-leader: {keyspace: orders, to: n1}
  - put: {client: Ada, at: n1, key: orders/1, value: open}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        The disk of n3 is full. Ada's next write succeeds on n1 and n2, but n3 cannot store it. What
        does n3 do?
      choices:
        - {text: it keeps the write in memory, if: {outcome: ok}}
        - {text: it stops, if: {code: Unavailable}}
      answer: it stops
      why: >-
        A node must not confirm what it cannot store. After a failed write, it also does not know what
        is on its disk.
    fail-disk: {node: n3, how: full}
  - put: {client: Ada, at: n1, key: orders/1, value: paid, timeout: 10s}
  - status: n3
    tolerance: {code: Unavailable}
    pauses: {before: 1}

  - say: Two nodes are enough for orders. Carts (mode ap) need only one, and Bob can still write his.
    put: {client: Bob, at: n2, key: carts/1, value: apple}
    tolerance: {outcome: ok}

  - clear: true
    predict:
      ask: >-
        Now the disk of n2 is full too. The leader n1 still has space. Does it confirm Ada's second
        order?
      choices:
        - {text: "yes", if: {outcome: ok}}
        - {text: "no", if: {outcome: [unknown, fail]}}
      answer: "no"
      why: An order is confirmed only when two of three nodes have it on disk. Only n1 can store it now.
    fail-disk: {node: n2, how: full}
  - name: a write on one disk is not confirmed
    put: {client: Ada, at: n1, key: orders/2, value: new, timeout: 2s}
    tolerance: {outcome: [unknown, fail]}

  - say: n1 alone can still serve eventual reads, and it accepts writes to carts.
    get: {client: Ada, at: n1, key: orders/1, level: eventual}
    tolerance: {value: paid}
  - put: {client: Bob, at: n1, key: carts/1, value: pear}
    tolerance: {outcome: ok}

  - clear: true
    say: >-
      An operator frees disk space and starts both nodes again. They copy the writes that they have
      missed. Orders work again, and no confirmed write is lost.
    fail-disk: {node: [n2, n3], how: well}
  - start: [n2, n3]
  - put: {client: Ada, at: n2, key: orders/3, value: packed, timeout: 20s}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n3, key: orders/1, level: strong}
    tolerance: {value: paid}
  - check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - fail-disk: {node: [n1, n2, n3], how: well}
  - start: [n1, n2, n3]
