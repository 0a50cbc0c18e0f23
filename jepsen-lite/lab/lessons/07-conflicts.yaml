version: 1.0.0
title: Conflicts and lost writes
description: >-
  Ada and Bob write the same key on two sides of a partition. The store can keep one value, keep both,
  or merge them.
tags: [ap, conflict, lww, siblings, crdt]
remember: >-
  If both sides accept writes, the writes can conflict. Last-writer-wins loses one of them, siblings keep
  both, and a counter adds them up. All three are CRDTs: their copies eventually converge.
reach: Ada reaches only n1, and Bob only n3. No fault separates a client from its node.
sources:
  - title: Marc Shapiro and others, A Comprehensive Study of Convergent and Commutative Replicated Data Types (2011)
    url: https://inria.hal.science/inria-00555588
  - title: "Giuseppe DeCandia and others, Dynamo: Amazon's Highly Available Key-value Store (2007)"
    url: https://doi.org/10.1145/1294261.1294281
cluster:
  nodes: 3
  keyspaces:
    - {name: lists, mode: ap, conflict: lww}
    - {name: carts, mode: ap, conflict: siblings}
    - {name: likes, mode: ap, conflict: counter}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: lists, tolerance: true}
    - {converged: carts, tolerance: true}
    - {converged: likes, tolerance: true}
method:
  - say: >-
      Ada and Bob share a shopping list. A partition separates them. Ada writes "tea", and then Bob
      writes "milk". The store acknowledges (confirms) both. Neither knew of the other write, so the two
      writes are concurrent: they conflict.
    partition: "n1,n2|n3"
  - put: {client: Ada, at: n1, key: lists/1, value: tea}
    tolerance: {outcome: ok}
    pauses: {after: 200ms}
  - put: {client: Bob, at: n3, key: lists/1, value: milk}
    tolerance: {outcome: ok}

  - predict:
      ask: The partition heals. Lists use the rule last-writer-wins. What does Ada read?
      choices:
        - {text: tea, if: {values: [tea]}}
        - {text: milk, if: {values: [milk]}}
        - {text: tea and milk, if: {values: [tea, milk]}}
      answer: milk
      why: >-
        Each write has a timestamp, and every node shows the write with the later one. All nodes agree
        again, but the tea is gone.
    heal: {}
  - get: {client: Ada, at: n1, key: lists/1}
    tolerance: {values: [milk]}

  - say: >-
      The value "milk" wins only because its timestamp is later. Bob never saw "tea" and did not mean to
      replace it. This is a lost write, and nobody got an error.
    check: {model: no-lost-writes}
    tolerance: {violated: true}

  - clear: true
    say: >-
      They try again with a cart. Carts use the rule siblings, which ignores timestamps. It tracks which
      values each writer had seen. During a new partition, Ada writes "apple" and Bob writes "pear".
    partition: "n1,n2|n3"
  - put: {client: Ada, at: n1, key: carts/1, value: apple, blind: true}
    tolerance: {outcome: ok}
    pauses: {after: 200ms}
  - put: {client: Bob, at: n3, key: carts/1, value: pear, blind: true}
    tolerance: {outcome: ok}

  - predict:
      ask: The partition heals. What does Ada read from the cart?
      choices:
        - {text: apple, if: {values: [apple]}}
        - {text: pear, if: {values: [pear]}}
        - {text: apple and pear, if: {values: [apple, pear]}}
      answer: apple and pear
      why: >-
        A write replaces only the values that its writer has seen. Neither had seen the other value, so
        the store keeps both. They are called siblings.
    heal: {}
  - name: siblings keep both
    get: {session: Ada, at: n1, key: carts/1}
    tolerance: {values: [apple, pear]}

  - say: >-
      The cost is work for the application: it must merge the siblings. Ada has read the two values, so
      her next write replaces them.
    put: {session: Ada, at: n1, key: carts/1, value: both, after-read: true}
    tolerance: {outcome: ok}
  - {converged: carts, tolerance: true}
  - replicas: carts/1
    tolerance: {n1: [both], n2: [both], n3: [both]}
  - check: {model: no-lost-writes}
    tolerance: {violated: false}

  - clear: true
    say: >-
      A data type whose copies agree once they have the same writes is called a CRDT. Both rules so far
      are CRDTs, and so is a counter. During a third partition, Ada adds 3 likes and Bob adds 4.
    partition: "n1,n2|n3"
  - incr: {client: Ada, at: n1, key: likes/photo, by: 3}
    tolerance: {outcome: ok, value: "3"}
    pauses: {after: 200ms}
  - incr: {client: Bob, at: n3, key: likes/photo, by: 4}
    tolerance: {outcome: ok, value: "4"}

  - predict:
      ask: The partition heals. How many likes does Ada read?
      choices:
        - {text: "4", if: {value: "4"}}
        - {text: 3 and 4, if: {values: ["3", "4"]}}
        - {text: "7", if: {value: "7"}}
      answer: "7"
      why: >-
        The counter keeps a separate sum for each node and adds them up. No write is lost, and the
        application has nothing to merge.
    heal: {}
  - get: {client: Ada, at: n1, key: likes/photo}
    tolerance: {value: "7"}
  - check: {claims: [counter, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
