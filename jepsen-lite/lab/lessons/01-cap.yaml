version: 1.0.0
title: The choice
description: >-
  An online shop keeps its orders in a cp keyspace and its carts in an ap keyspace. A network
  partition splits the cluster, and customers on both sides go on buying. What can each keyspace
  still promise?
tags: [cap, partition, conflict]
remember: >-
  While the network is partitioned, a node can refuse a request or risk a wrong answer. It cannot
  be both consistent and available.
cluster:
  nodes: 5
  keyspaces:
    - {name: orders, mode: cp}
    - {name: carts, mode: ap, conflict: siblings}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: orders agree
      converged: orders
      tolerance: true
    - name: carts agree
      converged: carts
      tolerance: true
method:
  - say: >-
      The CAP theorem is about three properties. Consistency means that the store is linearizable: it
      behaves like a single copy, and a read never misses a write that ended before it began.
      Availability means that every request to a running node gets an answer, and an error does not
      count. Partition tolerance means that all this holds while the network loses messages between
      nodes. No store has all three. Here, every node has order 42, which is packed. Now a partition
      cuts n1 and n2 off.
    name: n3 leads orders
    transfer-leader: {keyspace: orders, to: n3}
  - name: an order is accepted
    put: {key: orders/42, value: packed}
    tolerance: {outcome: ok}
  - name: cut
    partition: "n1,n2|n3,n4,n5"
    pauses: {before: 1, after: 1}
  - say: The network is partitioned. n1 and n2 cannot reach n3, n4 and n5. A node cannot tell whether the other nodes have crashed or are only unreachable.
    predict:
      ask: A customer connected to n1 changes order 42. What does n1 say?
      choices: [done, no, done but on its side only]
      answer: no
      why: On a cp keyspace, a write needs a majority. Two of five nodes are not a majority, so n1 cannot confirm the write. Orders stay consistent, and n1 and n2 give up their availability.
    name: the minority refuses to write orders
    put: {at: n1, key: orders/42, value: sent twice, timeout: 1s}
    tolerance: {outcome: [fail, unknown]}
  - name: the minority refuses to read orders at strong
    get: {at: n1, key: orders/42, level: strong, timeout: 1s}
    tolerance: {code: Unavailable}
  - say: n1 also refuses strong reads. Its copy may be out of date, and a strong read must return the latest value.
    name: the majority goes on
    put: {at: n4, key: orders/42, value: sent}
    tolerance: {outcome: ok}
  - predict:
      ask: A client reads order 42 from n1 at level eventual. What does it get?
      choices: [sent, packed, nothing]
      answer: packed
      why: An eventual read may return an old value. n1 returns its own copy, which is from before the partition. This read gives up consistency and stays available.
    name: n1 returns an old value
    get: {at: n1, key: orders/42, level: eventual}
    tolerance: {outcome: ok, value: packed, level_served: eventual}
  - predict:
      ask: Customers on both sides put something into the same cart. Which side accepts the write?
      choices: [both, the majority, neither]
      answer: both
      why: On an ap keyspace, any replica accepts a write. Carts stay available on both sides, and they give up consistency. A customer on one side does not see what is added on the other.
    name: the minority sells from carts
    put: {at: n1, key: carts/u1, value: apple, blind: true}
    tolerance: {outcome: ok}
  - name: the majority sells from carts
    put: {at: n4, key: carts/u1, value: pear, blind: true}
    tolerance: {outcome: ok}
  - say: The partition is over. Orders were accepted on one side only, so they have a single history. The cart was changed on both sides, and the replicas now exchange these changes.
    name: heal
    heal: {}
  - name: replicas of carts are equal again
    converged: carts
    tolerance: true
  - name: both values are kept
    get: {at: n2, key: carts/u1}
    tolerance: {values: [apple, pear]}
  - name: orders have one history
    get: {at: n1, key: orders/42}
    tolerance: {value: sent}
  - name: the checkers agree
    check: {claims: [linearizable, causal, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
