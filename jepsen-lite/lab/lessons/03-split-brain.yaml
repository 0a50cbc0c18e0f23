version: 1.0.0
title: Linearizability and split brain
description: >-
  A partition cuts the leader off, and the other nodes elect a new one. Can two people now book the same
  seat?
tags: [cp, partition, leader, linearizable]
remember: >-
  Only one side of a partition can have a majority. Writes and strong reads need a majority, so there is
  no split brain.
reach: Ada and Carol reach only n1, and Bob only n3. No fault separates a client from its node.
sources:
  - title: "Maurice Herlihy and Jeannette Wing, Linearizability: A Correctness Condition for Concurrent Objects (1990)"
    url: https://doi.org/10.1145/78969.78972
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: seats, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: seats, tolerance: true}
method:
  - transfer-leader: {keyspace: seats, to: n1}

  - clear: true
    say: >-
      A store is linearizable if each operation takes effect at one instant between its request and its
      response. So once a write has completed, or any read has returned it, no later read returns an older
      value. Seat 7 is free.
    put: {client: Ada, at: n1, key: seats/7, value: free, timeout: 10s}
    tolerance: {outcome: ok}
  - {converged: seats, tolerance: true}

  - say: >-
      To book, clients use compare-and-set (cas): it writes only if the seat is still free. Plain writes
      would sell the seat twice, even without a partition.
    predict:
      ask: >-
        A partition cuts n1 off, but n1 still believes that it is the leader. At this moment, Ada books
        the seat at n1. What is the result?
      choices:
        - {text: booked, if: {outcome: ok}}
        - {text: certainly not booked, if: {outcome: fail}}
        - {text: unknown, if: {outcome: unknown}}
      answer: unknown
      why: >-
        n1 sends the write, but no other node confirms it. n1 cannot tell whether the write or only the
        responses were lost. So the outcome is unknown.
    transfer-leader: {keyspace: seats, to: n1}
  - partition: "n1|n2,n3"
  - name: the old leader confirms no write
    cas: {client: Ada, at: n1, key: seats/7, expect: free, value: for Ada, timeout: 1s}
    tolerance: {outcome: unknown}

  - say: >-
      n2 and n3 are a majority. They elect a new leader, and Bob books the seat. If n1 had also
      confirmed Ada's write, the seat would be sold twice. That failure is called split brain.
    leader: {keyspace: seats, among: [n2, n3], within: 30s}
    tolerance: {type: regex, pattern: "^n[23]$"}
  - cas: {client: Bob, at: n3, key: seats/7, expect: free, value: for Bob, timeout: 10s}
    tolerance: {outcome: ok}

  - predict:
      ask: Carol reads the seat at n1 with level eventual, so n1 uses its own copy. What does she get?
      choices:
        - {text: free, if: {value: free}}
        - {text: for Ada, if: {value: for Ada}}
        - {text: for Bob, if: {value: for Bob}}
      answer: free
      why: Bob's write cannot reach n1. Ada's write never reached a majority, so n1 does not show it.
    get: {client: Carol, at: n1, key: seats/7, level: eventual}
    tolerance: {value: free, level_served: eventual}

  - say: This is a stale read. The seat was not sold twice, but Carol believes that it is still free.
    check: {model: linearizable}
    tolerance: {violated: true}

  - clear: true
    say: >-
      Bob pays for the seat, and Carol reads again with level strong. A strong read must hear from a
      majority first. n1 cannot, so it returns an error and not the stale value.
    cas: {client: Bob, at: n3, key: seats/7, expect: for Bob, value: Bob paid, timeout: 10s}
    tolerance: {outcome: ok}
  - name: the old leader rejects a strong read
    get: {client: Carol, at: n1, key: seats/7, level: strong, timeout: 1s}
    tolerance: {code: Unavailable}

  - say: >-
      The partition heals. n1 follows the new leader and drops Ada's write. Carol had to wait, but she
      gets the latest value.
    heal: {}
  - get: {client: Carol, at: n1, key: seats/7, level: strong, timeout: 20s}
    tolerance: {value: Bob paid}
  - check: {model: linearizable}
    tolerance: {violated: false}

  - predict:
      ask: Ada still has no response, so she sends the same compare-and-set again. What is the result?
      choices:
        - {text: she gets the seat, if: {outcome: ok}}
        - {text: it is rejected, if: {outcome: fail}}
      answer: it is rejected
      why: >-
        The seat is no longer free, and the error tells her that Bob has it. A plain write would have
        replaced his booking.
    cas: {client: Ada, at: n1, key: seats/7, expect: free, value: for Ada, timeout: 10s}
    tolerance: {code: Conflict, value: Bob paid}
  - check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
