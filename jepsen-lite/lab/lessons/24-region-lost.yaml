version: 1.0.0
title: Losing a region
description: >-
  Five nodes run in three regions. One region is lost, and then another. Which data survives, and what
  still works?
tags: [cp, ap, disaster, durability]
remember: A write that a majority has stored survives the loss of any minority.
reach: Each request goes to the node in the story. A client does not try another.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 5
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
  - say: >-
      n1 and n2 are in the first region, n3 is in the second, and n4 and n5 are in the third. n1 is the
      leader of the orders (mode cp). Ada pays for an order.
    transfer-leader: {keyspace: orders, to: n1}
  - put: {client: Ada, at: n1, key: orders/1, value: paid}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        The first region is lost, with n2 and the leader n1. Bob reads the order at n4 with level
        strong. What does he get?
      choices:
        - {text: paid, if: {value: paid}}
        - {text: nothing, if: {found: false}}
        - {text: an error, if: {outcome: fail}}
      answer: paid
      why: >-
        The order was confirmed, so at least three of five nodes had it on disk. At least one of them is
        left. The three remaining nodes elect a leader, and Bob can also write.
    kill: [n1, n2]
  - get: {client: Bob, at: n4, key: orders/1, level: strong, timeout: 20s}
    tolerance: {value: paid}
  - put: {client: Bob, at: n4, key: orders/2, value: open, timeout: 10s}
    tolerance: {outcome: ok}

  - clear: true
    say: >-
      Now n3 is lost too. Two of five nodes are not a majority, so Bob's strong read fails. His write is
      not confirmed: if its outcome is unknown, it may take effect later. An eventual read still returns
      the copy of n5.
    kill: n3
  - put: {client: Bob, at: n4, key: orders/1, value: sent, timeout: 2s}
    tolerance: {outcome: [fail, unknown]}
  - name: two of five nodes reject a strong read
    get: {client: Bob, at: n4, key: orders/1, level: strong, timeout: 2s}
    tolerance: {code: Unavailable}
  - get: {client: Bob, at: n5, key: orders/1, level: eventual}
    tolerance: {value: paid}

  - predict:
      ask: Carts use mode ap. Does n4 still accept a write to Bob's cart?
      choices:
        - {text: "yes", if: {outcome: ok}}
        - {text: "no", if: {outcome: [fail, unknown]}}
      answer: "yes"
      why: An order needs three of the five nodes. A cart needs only the node that accepts the write.
    put: {client: Bob, at: n4, key: carts/1, value: apple}
    tolerance: {outcome: ok}

  - say: >-
      The regions are rebuilt from their saved disks. The nodes copy the writes that they have missed.
      No confirmed write is lost.
    restart: n3
  - restart: [n1, n2]
  - converged: {keyspace: carts, within: 30s}
    tolerance: true
  - check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - start: [n1, n2, n3]
