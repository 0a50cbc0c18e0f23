version: 1.0.0
title: The clock that was wrong
description: >-
  Last-writer-wins compares timestamps. The clock of n1 is 30 seconds ahead, and a customer corrects
  her name on the other side of a partition.
tags: [ap, lww, clock, conflict]
remember: >-
  Last-writer-wins keeps the write with the latest timestamp, which need not be the last write.
cluster:
  nodes: 3
  keyspaces:
    - {name: pair, mode: ap, conflict: lww, replicas: 2}
    - {name: trio, mode: ap, conflict: lww}
    - {name: cart, mode: ap, conflict: siblings}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: pair agrees
      converged: pair
      tolerance: true
    - name: trio agrees
      converged: trio
      tolerance: true
    - name: carts agree
      converged: cart
      tolerance: true
method:
  - say: The keyspace pair has replicas on n1 and n2, and the keyspace trio has one on each node. The clock of n1 is 30 seconds ahead. Then the network is partitioned, and n1 is alone.
    name: pair is on two nodes
    put: {key: pair/u1, value: Ada, w: all}
    tolerance: {outcome: ok, acked: 2}
  - name: they are n1 and n2
    replicas: pair/u1
    tolerance: {n1: [Ada], n2: [Ada]}
  - name: n1 is ahead
    skew: {node: n1, ahead: 30s}
    pauses: {after: 2}
  - name: cut
    partition: "n1|n2,n3"
  - say: Ada writes her name at n1, with a mistake. A second later, she corrects it at n2. Both writes are acknowledged, and the partition ends.
    name: first n1 writes to pair
    put: {at: n1, key: pair/u1, value: Ada Lovelase}
    tolerance: {outcome: ok}
  - name: and to trio
    put: {at: n1, key: trio/u1, value: Ada Lovelase}
    tolerance: {outcome: ok}
  - name: and to a cart
    put: {at: n1, key: cart/u1, value: early, blind: true}
    tolerance: {outcome: ok}
    pauses: {after: 1}
  - name: a second later n2 writes to pair
    put: {at: n2, key: pair/u1, value: Ada Lovelace}
    tolerance: {outcome: ok}
  - name: and to trio there
    put: {at: n2, key: trio/u1, value: Ada Lovelace}
    tolerance: {outcome: ok}
  - name: and to a cart there
    put: {at: n2, key: cart/u1, value: late, blind: true}
    tolerance: {outcome: ok}
  - name: heal
    heal: {}
  - name: pair is equal again
    converged: pair
    tolerance: true
  - name: trio is equal again
    converged: trio
    tolerance: true
  - predict:
      ask: Which name does the keyspace pair show?
      choices: [Ada Lovelase, Ada Lovelace]
      answer: Ada Lovelase
      why: The clock of n1 gave the mistake a timestamp that is 29 seconds later than that of the correction. The correction was acknowledged, and it is lost without an error.
    name: the wrong clock wins
    get: {at: n2, key: pair/u1}
    tolerance: {value: Ada Lovelase}
  - predict:
      ask: The same two writes went to the keyspace trio. Which name does it show?
      choices: [Ada Lovelase, Ada Lovelace]
      answer: Ada Lovelace
      why: Before the partition, the three replicas compared their clocks. Two of them agreed, so n1 used their time. Two replicas cannot tell whose clock is wrong, and more replicas do not help if most clocks are wrong.
    name: the wrong clock is outvoted
    get: {at: n3, key: trio/u1, session: eve}
    tolerance: {value: Ada Lovelace}
  - say: A keyspace with siblings compares no clocks and keeps both values.
    name: siblings ask no clock
    get: {at: n3, key: cart/u1}
    tolerance: {values: [early, late]}
  - say: Now the clock of n3 is 30 seconds behind. Eve has read the name in trio, and she writes at n3.
    name: n3 is behind
    skew: {node: n3, ahead: -30s}
  - name: who has seen it writes behind it
    put: {at: n3, key: trio/u1, value: by Eve, session: eve, after-read: true}
    tolerance: {outcome: ok}
  - name: trio is equal in the end
    converged: trio
    tolerance: true
  - predict:
      ask: Which value does trio show now?
      choices: [Ada Lovelace, by Eve]
      answer: by Eve
      why: Eve had read the name before she wrote. A write always replaces the values that its writer has read, whatever the clocks show.
    name: causality beats the clock
    get: {at: n1, key: trio/u1}
    tolerance: {value: by Eve}
  - name: the clocks are right again
    skew: {node: [n1, n3], ahead: 0}
  - name: the checkers agree
    check: {claims: [causal, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
  - name: the clocks at the end
    skew: {node: [n1, n3], ahead: 0}
