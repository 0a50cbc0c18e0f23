version: 1.0.0
title: Two writers, no referee
description: >-
  The same keys are written on both sides of a partition. Last-writer-wins loses one of the
  values, siblings keep both, and counters and sets merge the changes.
tags: [ap, conflict, lww, siblings, crdt]
remember: >-
  When two sides accept writes, a rule has to say what the writes mean together, and
  last-writer-wins throws one of them away.
cluster:
  nodes: 5
  keyspaces:
    - {name: name, mode: ap, conflict: lww}
    - {name: cart, mode: ap, conflict: siblings}
    - {name: likes, mode: ap, conflict: counter}
    - {name: tags, mode: ap, conflict: set}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: names agree
      converged: name
      tolerance: true
    - name: carts agree
      converged: cart
      tolerance: true
    - name: likes agree
      converged: likes
      tolerance: true
    - name: tags agree
      converged: tags
      tolerance: true
method:
  - name: a tag before the cut
    add: {key: tags/photo, value: cat, w: all}
    tolerance: {outcome: ok}
  - name: cut
    partition: "n1,n2|n3,n4,n5"
  - say: Both sides accept writes and confirm them.
    name: a name on the left
    put: {at: n1, key: name/u1, value: Ada L.}
    tolerance: {outcome: ok}
  - name: a name on the right
    put: {at: n4, key: name/u1, value: Ada Lovelace}
    tolerance: {outcome: ok}
  - name: apple on the left
    put: {at: n1, key: cart/u1, value: apple, blind: true}
    tolerance: {outcome: ok}
  - name: pear on the right
    put: {at: n4, key: cart/u1, value: pear, blind: true}
    tolerance: {outcome: ok}
  - name: three likes on the left
    incr: {at: n1, key: likes/photo, by: 3}
    tolerance: {outcome: ok, value: "3"}
  - name: four likes on the right
    incr: {at: n4, key: likes/photo, by: 4}
    tolerance: {outcome: ok, value: "4"}
  - name: cat is removed on the left
    delete: {at: n1, key: tags/photo, field: cat}
    tolerance: {outcome: ok}
  - name: cat is added again on the right
    add: {at: n4, key: tags/photo, value: cat}
    tolerance: {outcome: ok}
  - name: dog is added on the left
    add: {at: n1, key: tags/photo, value: dog}
    tolerance: {outcome: ok}
  - say: The partition is over, and the two sides exchange their writes.
    name: heal
    heal: {}
  - name: names are equal again
    converged: name
    tolerance: true
  - name: carts are equal again
    converged: cart
    tolerance: true
  - name: likes are equal again
    converged: likes
    tolerance: true
  - name: tags are equal again
    converged: tags
    tolerance: true
  - predict:
      ask: Each side wrote a different name. How many names does last-writer-wins show?
      choices: [one, both]
      answer: one
      why: It keeps the write with the later timestamp. The other write was acknowledged, but it is discarded without an error.
    name: lww shows one name
    get: {at: n2, key: name/u1}
    tolerance: {type: jsonpath, path: "$.values[*]", count: 1}
  - predict:
      ask: The cart uses siblings. One side wrote apple, and the other side wrote pear. What does a read return?
      choices: [apple, pear, apple and pear]
      answer: apple and pear
      why: Neither writer had seen the other value, so neither value replaces the other. A client that has read both can write a new value that replaces them.
    name: siblings keep both
    get: {at: n2, key: cart/u1, session: cashier}
    tolerance: {values: [apple, pear]}
  - name: who has read both settles it
    put: {at: n2, key: cart/u1, value: apple and pear, session: cashier, after-read: true}
    tolerance: {outcome: ok}
  - name: it is settled
    get: {at: n2, key: cart/u1, session: cashier}
    tolerance: {values: [apple and pear]}
  - predict:
      ask: The photo got three likes on one side and four on the other. What is the value of the counter?
      choices: ["3", "4", "7"]
      answer: "7"
      why: A counter keeps a separate sum for each writer. Its value is the total of these sums.
    name: the counter has counted each once
    get: {at: n2, key: likes/photo}
    tolerance: {value: "7"}
  - predict:
      ask: One side removed the tag cat and added dog. The other side added cat again. What is in the set?
      choices: [dog, cat and dog, nothing]
      answer: cat and dog
      why: A remove deletes only the adds that it has seen. It had not seen the add on the other side.
    name: an add that the remove had not seen stays
    get: {at: n2, key: tags/photo}
    tolerance: {values: [cat, dog]}
  - name: the checkers agree
    check: {claims: [counter, set, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
