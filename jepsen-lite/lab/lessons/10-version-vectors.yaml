version: 1.0.0
title: "Vector clocks: before, after or concurrent?"
description: >-
  Two people change one shopping cart. A replica must decide whether a write replaces another, or whether both
  stay. It uses version vectors, often called vector clocks, and not the time of day.
tags: [ap, causal, siblings, version-vector, clock, partition]
remember: >-
  A write is after another if its writer had seen it. If neither had seen the other, they are concurrent,
  whatever the clocks say. Version vectors record what was seen.
reach: Each request goes to the node in the story, even one that is cut off. A client does not try another.
sources:
  - title: Leslie Lamport, Time, Clocks, and the Ordering of Events in a Distributed System (1978)
    url: https://doi.org/10.1145/359545.359563
  - title: "Nuno Preguiça and others, Dotted Version Vectors: Logical Clocks for Optimistic Replication (2010)"
    url: https://arxiv.org/abs/1011.5808
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: carts, mode: ap, conflict: siblings}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: carts, tolerance: true}
method:
  - say: >-
      Ada writes "tea" at n1. It is the first write at n1, so it gets the name n1:1, called a dot. Each replica
      has a version vector, which counts the writes that it has from each node.
    put: {session: Ada, at: n1, key: carts/home, value: tea, w: all, blind: true, timeout: 10s}
    tolerance: {outcome: ok}
  - inside: carts/home
    tolerance: {n3: {vector: {n1: 1}, siblings: [{dot: "n1:1", value: tea}]}}

  - predict:
      ask: >-
        The clock of n2 is 30 seconds behind. Bob reads "tea" there, and writes "milk". By the clocks of the two
        nodes, "milk" was written first. Which value stays?
      choices:
        - {text: tea, if: {type: jsonpath, path: "$.n1.siblings[*].value", expect: [tea]}}
        - {text: milk, if: {type: jsonpath, path: "$.n1.siblings[*].value", expect: [milk]}}
        - {text: both, if: {type: jsonpath, path: "$.n1.siblings[*]", count: 2}}
      answer: milk
      why: >-
        Bob's write carries the vector that he has read, {n1: 1}, which includes the dot n1:1. So "milk" is
        after "tea", and replaces it. No clock was compared.
    skew: {node: n2, ahead: -30s}
  - get: {session: Bob, at: n2, key: carts/home, timeout: 10s}
  - put: {session: Bob, at: n2, key: carts/home, value: milk, after-read: true, w: all, timeout: 10s}
  - inside: carts/home
    tolerance: {n1: {vector: {n1: 1, n2: 1}, siblings: [{dot: "n2:1", value: milk}]}}

  - clear: true
    say: >-
      A partition cuts n1 off. Ada reads "milk" at n1, and writes "jam". One
      second later, Bob writes "rice" at n2. Compare the vectors: each side has a write that the other lacks.
    skew: {node: n2, ahead: 0}
  - partition: "n1|n2,n3"
  - get: {session: Ada, at: n1, key: carts/home, timeout: 10s}
    tolerance: {value: milk}
  - put: {session: Ada, at: n1, key: carts/home, value: jam, after-read: true, timeout: 10s}
    tolerance: {outcome: ok}
    pauses: {after: 1s}
  - get: {session: Bob, at: n2, key: carts/home, timeout: 10s}
    tolerance: {value: milk}
  - put: {session: Bob, at: n2, key: carts/home, value: rice, after-read: true, w: majority, timeout: 10s}
    tolerance: {outcome: ok}
  - inside: carts/home
    tolerance: {n1: {vector: {n1: 2, n2: 1}}, n2: {vector: {n1: 1, n2: 2}}}

  - clear: true
    predict:
      ask: >-
        The partition lasts. Bob reads at n2 and Ada at n1, both with level causal. n1 is in the minority. What
        does Ada get?
      choices:
        - {text: jam, if: {value: jam}}
        - {text: rice, if: {value: rice}}
        - {text: an error, if: {outcome: fail}}
      answer: jam
      why: >-
        A causal read needs only the writes that its client has seen. The vector of each node includes those of
        its client, so both sides respond without a message.
    get: {session: Bob, at: n2, key: carts/home, level: causal, timeout: 10s}
  - get: {session: Ada, at: n1, key: carts/home, level: causal, timeout: 10s}
    tolerance: {value: jam, round_trips: 0}
  - check: {model: causal}
    tolerance: {violated: false}

  - say: >-
      This holds while each client stays on its side. Ada tries n3. She has seen the dot n1:2, and the vector of
      n3 counts only one write from n1. So n3 must reject her causal read.
    get: {session: Ada, at: n3, key: carts/home, level: causal, timeout: 1s}
    tolerance: {code: [SessionUnreachable, Unavailable]}

  - predict:
      ask: >-
        The partition heals. Bob wrote "rice" a second later than Ada wrote "jam", and all clocks were right. Is
        "rice" before "jam", after it, or concurrent?
      choices:
        - {text: "before, so jam stays", if: {values: [jam]}}
        - {text: "after, so rice stays", if: {values: [rice]}}
        - {text: "concurrent, so both stay", if: {values: [jam, rice]}}
      answer: concurrent, so both stay
      why: >-
        Bob had read a vector without n1:2, and Ada one without n2:2. Neither had seen the other's write. Such
        values are called siblings.
    heal: {}
  - converged: carts
  - get: {session: Ada, at: n1, key: carts/home, timeout: 10s}
    tolerance: {values: [jam, rice]}
  - inside: carts/home
    tolerance: {n3: {vector: {n1: 2, n2: 2}, siblings: [{dot: "n1:2", value: jam}, {dot: "n2:2", value: rice}]}}

  - clear: true
    say: >-
      Ada has read both siblings, so her vector includes both dots. She writes "jam+rice". This write is after
      both, and replaces them on every replica.
    put: {session: Ada, at: n1, key: carts/home, value: jam+rice, after-read: true, w: all, timeout: 10s}
    tolerance: {outcome: ok}
  - inside: carts/home
    tolerance: {n3: {vector: {n1: 3, n2: 2}, siblings: [{dot: "n1:3", value: jam+rice}]}}
  - check: {claims: [causal, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - skew: {node: n2, ahead: 0}
