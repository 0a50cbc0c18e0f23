version: 1.0.0
title: Clock skew and last-writer-wins
description: >-
  Last-writer-wins compares timestamps. The clock of one node is 30 seconds ahead, and a customer
  corrects her address at another node.
tags: [ap, lww, clock, conflict]
remember: >-
  Last-writer-wins keeps the write with the latest timestamp. If a clock is wrong, that may not be the
  last write.
reach: >-
  Each request goes to the node in the story, even one that is cut off. A client does not try another.
sources:
  - title: Leslie Lamport, Time, Clocks, and the Ordering of Events in a Distributed System (1978)
    url: https://doi.org/10.1145/359545.359563
cluster:
  nodes: 3
  keyspaces:
    - {name: pair, mode: ap, conflict: lww, replicas: 2}
    - {name: trio, mode: ap, conflict: lww}
    - {name: cart, mode: ap, conflict: siblings}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: pair, tolerance: true}
    - {converged: trio, tolerance: true}
    - {converged: cart, tolerance: true}
method:
  - say: >-
      The keyspace pair has two copies, on n1 and n2. It holds the city where Ada lives. The clock of n1
      is 30 seconds ahead.
    put: {client: Ada, at: n1, key: pair/u1, value: Oslo, w: all}
    tolerance: {outcome: ok, acked: 2}
  - replicas: pair/u1
    tolerance: {n1: [Oslo], n2: [Oslo]}
  - skew: {node: n1, ahead: 30s}
    pauses: {after: 2}

  - say: >-
      A partition cuts n1 off. Ada writes a new city there, with a mistake. A second later, she corrects
      it at n2. Both writes are confirmed.
    partition: "n1|n2,n3"
  - put: {client: Ada, at: n1, key: pair/u1, value: Pariss}
    tolerance: {outcome: ok}
    pauses: {after: 1}
  - put: {client: Ada, at: n2, key: pair/u1, value: Paris}
    tolerance: {outcome: ok}

  - predict:
      ask: The partition heals, and the last writer wins. Which city does Ada read?
      choices:
        - {text: Pariss, if: {value: Pariss}}
        - {text: Paris, if: {value: Paris}}
      answer: Pariss
      why: >-
        The clock of n1 gave the mistake a timestamp that is 29 seconds later than that of the
        correction.
    heal: {}
  - name: the wrong clock wins
    get: {client: Ada, at: n2, key: pair/u1}
    tolerance: {value: Pariss}
  - {converged: pair, tolerance: true}

  - say: The correction was confirmed, and it is lost without an error.
    check: {model: no-lost-writes}
    tolerance: {violated: true}

  - clear: true
    predict:
      ask: >-
        The same happens in the keyspace trio, which has three copies. Ada writes "Romme" at n1, and
        then "Rome" at n2. Which city does Eve read after the partition?
      choices:
        - {text: Romme, if: {value: Romme}}
        - {text: Rome, if: {value: Rome}}
      answer: Rome
      why: >-
        Before the partition, the three nodes compared their clocks. Two agreed, so n1 used their time.
        With only two copies, nobody can tell whose clock is wrong.
    partition: "n1|n2,n3"
  - put: {client: Ada, at: n1, key: trio/u1, value: Romme}
    pauses: {after: 1}
  - put: {client: Ada, at: n2, key: trio/u1, value: Rome}
  - heal
  - get: {session: Eve, at: n3, key: trio/u1}
    tolerance: {value: Rome}
  - {converged: trio, tolerance: true}

  - predict:
      ask: >-
        Now the clock of n3 is 30 seconds behind. Eve has read "Rome", and writes "Lima" at n3. Which
        city does Ada read?
      choices:
        - {text: Rome, if: {value: Rome}}
        - {text: Lima, if: {value: Lima}}
      answer: Lima
      why: >-
        In dialkv, a write wins over the values that its writer or its node has seen. Otherwise clocks
        decide, even between two writes of Ada. Plain last-writer-wins compares only clocks, and would
        lose "Lima" too.
    skew: {node: n3, ahead: -30s}
  - put: {session: Eve, at: n3, key: trio/u1, value: Lima, after-read: true}
  - converged: trio
  - get: {client: Ada, at: n1, key: trio/u1}
    tolerance: {value: Lima}

  - clear: true
    say: >-
      A keyspace with siblings compares no clocks. Ada and Eve write on two sides of a partition, and it
      keeps both values.
    partition: "n1|n2,n3"
  - put: {client: Ada, at: n1, key: cart/u1, value: early, blind: true}
    tolerance: {outcome: ok}
    pauses: {after: 1}
  - put: {client: Eve, at: n2, key: cart/u1, value: late, blind: true}
    tolerance: {outcome: ok}
  - heal
  - name: siblings use no clock
    get: {client: Eve, at: n3, key: cart/u1}
    tolerance: {values: [early, late]}
  - check: {model: no-lost-writes}
    tolerance: {violated: false}
  - skew: {node: [n1, n3], ahead: 0}
  - check: {claims: [causal, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - skew: {node: [n1, n3], ahead: 0}
