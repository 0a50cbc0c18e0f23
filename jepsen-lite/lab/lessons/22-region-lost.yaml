version: 1.0.0
title: A region burns down
description: >-
  Five nodes run in three regions: n1 and n2 in the first, n3 in the second, n4 and n5 in the
  third. One region is lost, and then another.
tags: [cp, ap, disaster, durability]
remember: >-
  What a majority has stored survives the loss of any minority.
cluster:
  nodes: 5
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
    put: {key: orders/1, value: paid}
    tolerance: {outcome: ok}
  - say: The first region is lost, with n2 and the leader n1.
    name: the first region is gone
    kill: [n1, n2]
  - predict:
      ask: Is order 1 still there?
      choices: ["yes", "no", nobody knows]
      answer: "yes"
      why: Order 1 was acknowledged, so at least three of the five nodes had it on disk. At least one of them is among the three nodes that are left.
    name: the order is there
    get: {at: n4, key: orders/1, level: strong, timeout: 20s}
    tolerance: {value: paid}
  - name: orders go on
    put: {at: n4, key: orders/2, value: paid, timeout: 10s}
    tolerance: {outcome: ok}
  - say: Now n3 is lost too. Two of the five nodes are left.
    name: the second region is gone
    kill: n3
  - name: orders are refused
    put: {at: n4, key: orders/3, value: paid, timeout: 2s}
    tolerance: {outcome: [fail, unknown]}
  - name: nobody can say how orders are
    get: {at: n4, key: orders/1, level: strong, timeout: 2s}
    tolerance: {code: Unavailable}
  - name: orders can be read as they were
    get: {at: n5, key: orders/1, level: eventual}
    tolerance: {value: paid}
  - predict:
      ask: New orders are refused, and old orders can be read only at level eventual. Does n4 still accept a cart?
      choices: ["yes", "no"]
      answer: "yes"
      why: An order needs three of the five nodes. A cart needs only the node that accepts the write.
    name: carts go on
    put: {at: n4, key: carts/u1, value: apple}
    tolerance: {outcome: ok}
  - say: The regions are rebuilt with the disks that were saved.
    name: one of three is back
    restart: n3
  - name: all are back
    restart: [n1, n2]
  - name: carts agree again
    converged: {keyspace: carts, within: 30s}
    tolerance: true
  - name: nothing that was acknowledged is lost
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: links at the end
    heal: {}
  - name: everybody runs at the end
    start: [n1, n2, n3]
