version: 1.0.0
title: "PACELC: latency or consistency"
description: >-
  Consistency has a cost even when nothing is broken. The nodes are far apart, and you count the round
  trips of each read.
tags: [pacelc, latency, levels, partition]
remember: >-
  If there is a partition, choose availability or consistency. Else, choose latency or consistency.
reach: Ada reaches only n1, and Bob only n3. No fault separates a client from its node.
sources:
  - title: Daniel Abadi, Consistency Tradeoffs in Modern Distributed Database System Design (2012)
    url: https://www.cs.umd.edu/~abadi/papers/abadi-pacelc.pdf
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: orders, tolerance: true}
method:
  - transfer-leader: {keyspace: orders, to: n1}
  - put: {client: Ada, at: n1, key: orders/1, value: open, timeout: 10s}
  - {converged: orders, tolerance: true}

  - clear: true
    say: >-
      PACELC extends CAP. If there is a partition (P), a store chooses availability (A) or consistency
      (C). Else (E), it chooses low latency (L) or consistency (C). Here nothing is broken, but each
      message between nodes takes 80 ms.
    delay: {links: "n1,n2,n3", by: 80ms}
    pauses: {after: 500ms}

  - say: >-
      Ada writes at the leader n1. It responds when a majority, two of three nodes, has the write. That
      needs one round trip: 80 ms out and 80 ms back. The write may also wait for earlier messages.
    put: {client: Ada, at: n1, key: orders/1, value: packed, timeout: 10s}
    tolerance: {outcome: ok, round_trips: 1, took_ms: [160, 5000]}
  - {converged: orders, tolerance: true}

  - predict:
      ask: >-
        Bob reads at n3 with level strong, which must return the latest value. How many round trips
        between nodes does he wait for?
      choices:
        - {text: none, if: {round_trips: 0}}
        - {text: one, if: {round_trips: 1}}
        - {text: two, if: {round_trips: 2}}
      answer: two
      why: >-
        n3 passes the read to the leader, which asks a majority whether it still leads (read index).
        Four solid arrows between nodes make two round trips. Bob gets consistency and pays with latency (EC).
    name: a strong read at a follower takes two round trips
    get: {client: Bob, at: n3, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: packed, round_trips: 2, took_ms: [320, 5000]}

  - predict:
      ask: >-
        Bob reads at n3 with level eventual, which may return an old value. How many round trips does he
        wait for now?
      choices:
        - {text: none, if: {round_trips: 0}}
        - {text: one, if: {round_trips: 1}}
        - {text: two, if: {round_trips: 2}}
      answer: none
      why: >-
        n3 reads its own copy and sends no message. Bob gets low latency and gives up consistency
        (EL).
    get: {client: Bob, at: n3, key: orders/1, level: eventual}
    tolerance: {value: packed, round_trips: 0, took_ms: [0, 159]}

  - clear: true
    say: >-
      Fast reads have a risk. Now only messages to n3 are slow. Ada writes "sent", and then Bob reads
      with level eventual. Followers show a write only after the leader tells them that a majority has
      it.
    heal: {}
  - delay: {links: "n1,n2->n3", by: 250ms}
  - put: {client: Ada, at: n1, key: orders/1, value: sent, timeout: 10s}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n3, key: orders/1, level: eventual}
    tolerance: {value: packed}
  - check: {model: linearizable}
    tolerance: {violated: true}

  - clear: true
    say: >-
      They try again, and Bob reads with level strong. He gets the new value, but he has to wait for the
      slow messages.
    put: {client: Ada, at: n1, key: orders/1, value: arrived, timeout: 10s}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n3, key: orders/1, level: strong, timeout: 20s}
    tolerance: {value: arrived, took_ms: [250, 20000]}
  - check: {model: linearizable}
    tolerance: {violated: false}

  - clear: true
    predict:
      ask: >-
        Now the P in PACELC: a partition cuts n3 off. Bob reads there with level strong, and then with
        level eventual. Which reads return a value?
      choices:
        - both
        - {text: only eventual, if: {outcome: ok}}
        - {text: neither, if: {outcome: fail}}
      answer: only eventual
      why: >-
        The strong read is PC/EC, and the eventual read alone is PA/EL. But PACELC classifies whole
        systems, and n3 rejects writes. So this store with eventual reads is PC/EL: a partition costs
        availability, and no further consistency.
    heal: {}
  - converged: orders
  - isolate: n3
  # The read is in the background so that its tolerance can follow the one that answers the question.
  - name: the strong read
    get: {client: Bob, at: n3, key: orders/1, level: strong, timeout: 1s}
    background: true
  - await: the strong read
  - get: {client: Bob, at: n3, key: orders/1, level: eventual}
    tolerance: {outcome: ok, value: arrived}
  - await: the strong read
    tolerance: {code: Unavailable}

  - say: >-
      The partition heals. Partitions are rare, but distance is always there. So a store makes the choice
      between latency and consistency on every request.
    heal: {}
  - check: {claims: [linearizable, levels, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
