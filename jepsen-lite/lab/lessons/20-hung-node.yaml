version: 1.0.0
title: Timeouts, bulkheads and circuit breakers
description: >-
  When a process crashes, its machine closes its connections, and clients notice at once. A process that
  hangs is silent, and so is a dead machine. What do the clients do?
tags: [client, breaker, hang]
remember: >-
  A silent node does more harm than a crashed process, because only a timeout reveals it.
reach: >-
  Ada's client reaches the nodes that n1 reaches. The 300 callers reach every node, but n5 does not
  respond.
sources:
  - title: Tushar Chandra and Sam Toueg, Unreliable Failure Detectors for Reliable Distributed Systems (1996)
    url: https://doi.org/10.1145/226643.226647
cluster:
  nodes: 5
  keyspaces:
    - {name: carts, mode: ap, conflict: lww}
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: orders, tolerance: true}
method:
  - say: n5 is the leader. Ada's client runs next to n1, and sends her writes to n5.
    transfer-leader: {keyspace: orders, to: n5}
  - put: {client: Ada, at: n1, key: orders/1, value: open}
    tolerance: {outcome: ok}

  - predict:
      ask: n5 hangs. Its connections stay open, but it does not respond. Ada writes again. What happens?
      choices:
        - {text: she waits until her timeout, if: {outcome: [fail, unknown]}}
        - {text: a new leader responds, if: {outcome: ok}}
      answer: a new leader responds
      why: >-
        Each attempt may use only a part of her timeout. For the next attempt, her client asks the node
        that the others name as the leader.
    isolate: n5
  - put: {client: Ada, at: n1, key: orders/1, value: packed, timeout: 20s}
    tolerance: {outcome: ok}
  - leader: {keyspace: orders, among: [n1, n2, n3, n4]}
    tolerance: {type: regex, pattern: "^n[1-4]$"}

  - predict:
      ask: Ada writes once more, and then reads. Does her client wait for n5 again?
      choices:
        - {text: "yes", if: {took_ms: [700, 5000]}}
        - {text: "no", if: {took_ms: [0, 699]}}
      answer: "no"
      why: >-
        Her client now knows the new leader. It tries a node that did not respond only after all the
        others.
    put: {client: Ada, at: n1, key: orders/1, value: sent, timeout: 5s}
    tolerance: {outcome: ok, took_ms: [0, 699]}
  - get: {client: Ada, at: n1, key: orders/1, timeout: 5s}
    tolerance: {value: sent, took_ms: [0, 699]}

  - say: >-
      Ada writes a cart, which the other nodes store without n5. Another program runs next to n5, so its
      client prefers n5. The diagram does not show that program.
    put: {client: Ada, at: n1, key: carts/1, value: tea, w: majority, timeout: 5s}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        In that program, 300 callers read the cart at the same moment. Its client allows 256 calls to
        one node at a time. How many callers get the cart?
      choices:
        - {text: none, if: {served: 0}}
        - {text: "44", if: {served: 44}}
        - {text: all 300, if: {served: 300}}
      answer: all 300
      why: >-
        The limit is called a bulkhead. It sends 44 callers to another node at once. The 256 follow when
        n5 stays silent. Then the circuit breaker opens, and new calls skip n5.
    crowd: {key: carts/1, level: causal, callers: 300, hung: n5, timeout: 10s}
    tolerance: {served: 300, turned_away: [44, 300], opened: [n5]}

  - say: n5 works again, and gets the writes that it has missed.
    heal: {}
  - check: {claims: [linearizable, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
