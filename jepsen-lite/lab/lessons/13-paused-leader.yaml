version: 1.0.0
title: A paused leader
description: >-
  The leader stops for a while, as can happen when a virtual machine is moved. The other nodes elect a
  new leader. Then a client reads from the old one.
tags: [cp, leader, pause, linearizable]
remember: >-
  A node cannot know locally that it is still the leader. It has to ask a majority, as in dialkv, or
  hold a lease from one. A lease is safe only if clocks drift within a known limit.
reach: Ada and Carol reach only n1, and Bob only n4. No fault separates a client from its node.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 5
  keyspaces:
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: orders, tolerance: true}
method:
  - say: n1 is the leader of five nodes. Ada opens an order.
    transfer-leader: {keyspace: orders, to: n1}
  - put: {client: Ada, at: n1, key: orders/1, value: open}
    tolerance: {outcome: ok}

  - say: >-
      The disk of n1 stops in the middle of Ada's next write, and n1 is cut off. n1 is stuck, so it
      still believes that it is the leader. The others elect a new leader, and Bob closes the order
      there.
    transfer-leader: {keyspace: orders, to: n1}
  - slow-disk: {node: n1, by: 1m}
  - name: Ada's stuck write
    put: {client: Ada, at: n1, key: orders/2, value: stuck, timeout: 5s}
    background: true
  - isolate: n1
    pauses: {before: 200ms}
  - leader: {keyspace: orders, among: [n2, n3, n4, n5]}
  - put: {client: Bob, at: n4, key: orders/1, value: closed, timeout: 10s}
    tolerance: {outcome: ok}

  - predict:
      ask: Carol reads the order at n1 with level strong. What does she get?
      choices:
        - {text: open, if: {value: open}}
        - {text: closed, if: {value: closed}}
        - {text: an error, if: {outcome: fail}}
      answer: an error
      why: >-
        n1 was the leader a moment ago, but that proves nothing now. For every strong read in dialkv, a
        majority must confirm that n1 is still the leader.
    name: the old leader rejects a strong read
    get: {client: Carol, at: n1, key: orders/1, level: strong, timeout: 1s}
    tolerance: {code: [Unavailable, NotLeader]}

  - say: The disk works again, and n1 can reach the others. Now Carol gets the value that Bob wrote.
    slow-disk: {node: n1, by: 0s}
  - heal
  - await: Ada's stuck write
  - get: {client: Carol, at: n1, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: closed}
  - check: {model: linearizable}
    tolerance: {violated: false}
  - check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - slow-disk: {node: n1, by: 0s}
  - heal
