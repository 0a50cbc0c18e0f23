version: 1.0.0
title: The price of consistency
description: >-
  PACELC has two halves. If there is a partition (P), a store gives up availability (A) or
  consistency (C). Else (E), it gives up latency (L) or consistency (C). Here, the nodes are in three
  regions, and a message between two regions takes 80 ms.
tags: [pacelc, latency, levels, partition]
remember: >-
  If there is a partition, choose availability or consistency; else, choose latency or consistency.
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: orders, mode: cp}
    - {name: carts, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: orders agree
      converged: orders
      tolerance: true
    - name: carts agree
      converged: carts
      tolerance: true
method:
  - say: We begin with the second half, because nothing has failed yet. A message takes 80 ms, so a round trip takes 160 ms. n1 leads the orders.
    name: n1 leads orders
    transfer-leader: {keyspace: orders, to: n1}
  - name: three regions
    delay: {links: "n1,n2,n3", by: 80ms}
    pauses: {after: 500ms}
  - name: the client of n1 connects
    put: {at: n1, key: orders/1, value: a, timeout: 10s}
  - name: the client of n3 connects
    get: {at: n3, key: orders/1, level: strong, timeout: 10s}
  - predict:
      ask: A client writes at the leader of a cp keyspace. How many round trips between nodes does the write need?
      choices: [no round trip, one, two or more]
      answer: one
      why: The leader sends the write to its followers. One of them must store it on disk and confirm it.
    name: cp put at the leader
    put: {at: n1, key: orders/1, value: b, timeout: 10s}
    tolerance: {outcome: ok, took_ms: [160, 319]}
  - say: A strong read at the leader also needs one round trip. With it, the leader confirms that it still leads.
    name: cp strong read at the leader
    get: {at: n1, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: b, took_ms: [160, 319]}
  - predict:
      ask: How many round trips does a strong read need for a client next to n3, which is a follower?
      choices: [no round trip, one, two]
      answer: two
      why: One round trip goes from the region of n3 to the leader, and one from the leader to a majority. Strong reads give up latency for consistency (EC).
    name: cp strong read far from the leader
    get: {at: n3, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: b, took_ms: [320, 5000]}
  - predict:
      ask: The client reads the same key from n3 at level eventual. How many round trips does the read need?
      choices: [no round trip, one, two]
      answer: no round trip
      why: Any replica may answer an eventual read, so n3 uses its own copy. The read gives up consistency for latency (EL).
    name: cp eventual read
    get: {at: n3, key: orders/1, level: eventual}
    tolerance: {outcome: ok, took_ms: [0, 159]}
  - name: cp bounded read
    get: {at: n3, key: orders/1, level: "bounded:5s"}
    tolerance: {outcome: ok, level_served: "bounded"}
  - say: An ap keyspace has the same choice. A write that one replica holds needs no round trip, and a write that a majority holds needs one.
    name: ap put held by one
    put: {at: n3, key: carts/u1, value: x, session: u1}
    tolerance: {outcome: ok, took_ms: [0, 159]}
  - name: ap causal read
    get: {at: n3, key: carts/u1, level: causal, session: u1}
    tolerance: {value: x, took_ms: [0, 159]}
  - name: ap put held by a majority
    put: {at: n3, key: carts/u1, value: y, w: majority, timeout: 10s}
    tolerance: {outcome: ok, took_ms: [160, 5000]}
  - name: ap quorum read
    get: {at: n3, key: carts/u1, level: quorum, timeout: 10s}
    tolerance: {value: y, took_ms: [160, 5000]}
  - say: Now the first half. A partition cuts n3 off, and a customer there puts something into a cart.
    name: n3 is cut off
    isolate: n3
  - name: n3 accepts a cart
    put: {at: n3, key: carts/u2, value: tea}
    tolerance: {outcome: ok}
  - predict:
      ask: n3 has accepted the cart, which gives up consistency for availability (PA). Now the customer wants to order. Does n3 accept the order?
      choices: ["yes", "no"]
      answer: "no"
      why: The order needs a majority. n3 gives up availability for consistency (PC).
    name: n3 refuses an order
    put: {at: n3, key: orders/2, value: tea, timeout: 2s}
    tolerance: {outcome: [fail, unknown]}
  - predict:
      ask: A client reads order 1 from n3 at level eventual. Is this read PC, as the orders are, or PA?
      choices: [PC, PA]
      answer: PA
      why: n3 answers, and the answer may be old. So the read is available and gives up consistency. The keyspace decides for writes, and each read decides for itself.
    name: n3 answers an eventual read
    get: {at: n3, key: orders/1, level: eventual}
    tolerance: {outcome: ok, value: b}
  - name: heal
    heal: {}
  - name: the checkers agree
    check: {claims: [linearizable, read-your-writes, levels, staleness, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
