version: 1.0.0
title: "CAP: consistency or availability"
description: >-
  A network partition cuts one node off. That node can return a stale value, or it can reject the
  request. You see both choices.
tags: [cap, partition, linearizable]
remember: >-
  During a partition, a store can respond at every node (AP), or behave like a single copy (CP). It cannot
  do both, and many stores do neither.
reach: Ada reaches only n1, and Bob only n3. No fault separates a client from its node.
sources:
  - title: Seth Gilbert and Nancy Lynch, Brewer's Conjecture and the Feasibility of Consistent, Available, Partition-Tolerant Web Services (2002)
    url: https://doi.org/10.1145/564585.564601
  - title: Martin Kleppmann, Please stop calling databases CP or AP (2015)
    url: https://martin.kleppmann.com/2015/05/11/please-stop-calling-databases-cp-or-ap.html
cluster:
  nodes: 3
  keyspaces:
    - {name: carts, mode: ap, conflict: lww}
    - {name: orders, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: carts, tolerance: true}
    - {converged: orders, tolerance: true}
method:
  - transfer-leader: {keyspace: orders, to: n1}
  - put: {client: Ada, at: n1, key: orders/1, value: packed, timeout: 10s}
    tolerance: {outcome: ok}
  - {converged: orders, tolerance: true}

  - clear: true
    say: >-
      The CAP theorem: during a network partition (P), a store cannot be both consistent (C) and
      available (A). Consistent means that it behaves like a single copy. Available means that every
      running node responds. An error does not count.
    put: {client: Ada, at: n1, key: carts/1, value: tea, w: all}
    tolerance: {outcome: ok}

  - say: >-
      Each node has a copy of a shopping cart. Carts use mode ap, which chooses availability. Now a
      partition cuts n3 off. Then Ada changes the cart from "tea" to "milk".
    partition: "n1,n2|n3"
  - put: {client: Ada, at: n1, key: carts/1, value: milk}
    tolerance: {outcome: ok}
    pauses: {after: 200ms}

  - predict:
      ask: Bob reads the cart at n3. What does he get?
      choices:
        - {text: milk, if: {value: milk}}
        - {text: tea, if: {value: tea}}
        - {text: an error, if: {outcome: fail}}
      answer: tea
      why: >-
        n3 cannot receive Ada's write. It stays available and reads its own copy, which is stale.
    get: {client: Bob, at: n3, key: carts/1, level: eventual}
    tolerance: {outcome: ok, value: tea}

  - say: >-
      The C in CAP is also called linearizable. A checker tests it: could a single copy give these
      responses?
    check: {model: linearizable}
    tolerance: {violated: true}

  - clear: true
    say: >-
      We try again with an order, which is "packed" on every node. Orders use mode cp, which chooses
      consistency. n3 is still cut off. Ada can change the order to "sent", because n1 and n2 are a
      majority.
    put: {client: Ada, at: n1, key: orders/1, value: sent, timeout: 10s}
    tolerance: {outcome: ok}

  - predict:
      ask: Bob reads the order at n3. He asks for a consistent read (level strong). What does he get?
      choices:
        - {text: sent, if: {value: sent}}
        - {text: packed, if: {value: packed}}
        - {text: an error, if: {outcome: fail}}
      answer: an error
      why: >-
        Bob reaches only n3, and n3 cannot reach a majority. So it cannot know whether its copy is old.
        It rejects the read, and it would reject a write too.
    name: n3 rejects a strong read
    get: {client: Bob, at: n3, key: orders/1, level: strong, timeout: 1s}
    tolerance: {code: Unavailable}

  - say: >-
      On the other side, Ada reads the new value. The cost is availability: n3 is running, but Bob
      cannot use it.
    get: {client: Ada, at: n1, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: sent}
  - check: {model: linearizable}
    tolerance: {violated: false}

  - say: >-
      The partition heals, and n3 serves Bob again. CAP has limits: it covers only partitions, and only
      linearizability. It says nothing about latency, transactions or weaker consistency. Many stores are
      neither CP nor AP.
    heal: {}
  - get: {client: Bob, at: n3, key: orders/1, level: strong, timeout: 10s}
    tolerance: {value: sent}
  - check: {claims: [linearizable, causal, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
