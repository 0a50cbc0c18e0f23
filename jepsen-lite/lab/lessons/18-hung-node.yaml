version: 1.0.0
title: The node that hangs
description: >-
  When a node crashes, its connections break and its clients notice it at once. A node that hangs
  accepts requests but does not answer. What does a client do that was using such a node?
tags: [client, breaker, hang]
remember: >-
  A node that hangs does more harm than one that crashes, because only a timeout reveals it.
cluster:
  nodes: 5
  keyspaces:
    - {name: carts, mode: ap, conflict: lww}
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: everybody serves
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: orders agree
      converged: orders
      tolerance: true
method:
  - name: n5 leads orders
    transfer-leader: {keyspace: orders, to: n5}
  - name: the client of n1 talks to n5
    put: {at: n1, key: orders/1, value: a}
    tolerance: {outcome: ok}
  - say: n5, the leader, hangs. Its connections stay open, but it does not answer.
    name: n5 hangs
    isolate: n5
  - predict:
      ask: A client connected to n1 has used n5 so far. Now it sends a write. What happens?
      choices: [it waits for n5 for ever, it is served once another leads]
      answer: it is served once another leads
      why: Each attempt may use only a part of the time that the call has. For the next attempt, the client asks the node that the others name as the leader.
    name: a write finds the new leader
    put: {at: n1, key: orders/1, value: b, timeout: 20s}
    tolerance: {outcome: ok}
  - name: who leads now
    leader: {keyspace: orders, among: [n1, n2, n3, n4]}
    tolerance: {type: regex, pattern: "^n[1-4]$"}
  - predict:
      ask: The same client makes another call. Does it try n5 first?
      choices: [yes and waits again, no]
      answer: no
      why: The client now knows the new leader. It tries a node that did not answer only after all others.
    name: the next write does not wait
    put: {at: n1, key: orders/1, value: c, timeout: 5s}
    tolerance: {outcome: ok, took_ms: [0, 699]}
  - name: nor does a read
    get: {at: n1, key: orders/1, timeout: 5s}
    tolerance: {value: c, took_ms: [0, 699]}
  - name: carts are served as if nothing were
    put: {at: n1, key: carts/u1, value: x, w: majority, timeout: 5s}
    tolerance: {outcome: ok}
  - say: Another program runs next to n5, so its client prefers n5. In this program, 300 callers read a cart at the same moment.
    predict:
      ask: How many of them wait for n5?
      choices: [all three hundred, 256, ten]
      answer: "256"
      why: >-
        The client has a bulkhead, which allows 256 calls at a time for each keyspace and node.
        The other callers go to another node at once. The 256 follow when n5 has not answered for
        a while. By then the circuit breaker is open, and new calls do not try n5 at all.
    name: the bulkhead is full, and the breaker opens
    crowd: {key: carts/u1, level: causal, callers: 300, hung: n5, timeout: 10s}
    tolerance: {served: 300, turned_away: [44, 300], opened: [n5]}
  - name: n5 is back
    heal: {}
  - name: the checkers agree
    check: {claims: [linearizable, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
