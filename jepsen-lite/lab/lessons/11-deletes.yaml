version: 1.0.0
title: Deletes without tombstones
description: >-
  A node is down while a key is deleted, and comes back with the old value. In some stores, the deleted
  value then returns. Here it does not.
tags: [ap, delete, conflict, crdt]
remember: A delete removes only the writes that it has seen.
reach: >-
  Each request goes to the node in the story, even one that is cut off. A client does not try another.
sources:
  - title: Marc Shapiro and others, A Comprehensive Study of Convergent and Commutative Replicated Data Types (2011)
    url: https://inria.hal.science/inria-00555588
cluster:
  nodes: 3
  keyspaces:
    - {name: users, mode: ap, conflict: lww}
    - {name: tags, mode: ap, conflict: set}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: users, tolerance: true}
    - {converged: tags, tolerance: true}
method:
  - say: >-
      Every node has two users, eve and max. Then n3 is cut off. Bob changes max there, and n3 crashes.
    put: {client: Ada, at: n1, key: users/eve, value: guest, w: all}
    tolerance: {outcome: ok}
  - put: {client: Ada, at: n1, key: users/max, value: member, w: all}
    tolerance: {outcome: ok}
  - isolate: n3
  - put: {client: Bob, at: n3, key: users/max, value: admin}
    tolerance: {outcome: ok}
  - kill: n3

  - say: >-
      Ada deletes both users at n1. Many stores now keep a tombstone, which is a note that the key was
      deleted. dialkv keeps none.
    delete: {session: Ada, at: n1, key: users/eve}
    tolerance: {outcome: ok}
  - delete: {session: Ada, at: n1, key: users/max}
    tolerance: {outcome: ok}

  - clear: true
    say: >-
      Ada writes two large pictures. To free space, n1 and n2 drop the deletes from their logs. The logs
      in this lesson are short. A real node keeps 64 MB.
    put: {client: Ada, at: n1, key: users/bob, value: teapot, size: 100000, w: majority}
    tolerance: {outcome: ok}
  - put: {client: Ada, at: n1, key: users/ann, value: kettle, size: 100000, w: majority}
    tolerance: {outcome: ok}

  - clear: true
    predict:
      ask: >-
        n3 comes back, and it still has eve. The nodes exchange what they have. Where is eve afterwards?
      choices:
        - {text: on every node, if: {n1: [guest], n2: [guest], n3: [guest]}}
        - {text: on no node, if: {n1: [], n2: [], n3: []}}
      answer: on no node
      why: >-
        Each node knows which writes it has received. n1 has received eve but no longer holds her, so
        she was deleted. No tombstone is needed.
    heal: {}
  - start: n3
  - converged: users
  - get: {client: Ada, at: n3, key: users/eve}
  - name: eve is on no node
    replicas: users/eve
    tolerance: {n1: [], n2: [], n3: []}
  - name: users are equal again
    converged: users
    tolerance: true

  - predict:
      ask: >-
        Ada deleted max, and Bob changed max to "admin". Neither knew of the other. What does Ada read
        now?
      choices:
        - {text: nothing, if: {found: false}}
        - {text: admin, if: {value: admin}}
      answer: admin
      why: >-
        A delete removes only the writes that it has seen. Ada's delete had not seen Bob's write, so his
        value stays.
    get: {client: Ada, at: n1, key: users/max}
    tolerance: {value: admin}

  - say: Ada deletes max again. This delete has seen Bob's write, so it removes the value.
    delete: {session: Ada, at: n1, key: users/max}
    tolerance: {outcome: ok}
  - {converged: users, tolerance: true}
  - replicas: users/max
    tolerance: {n1: [], n2: [], n3: []}

  - clear: true
    say: >-
      A set follows the same rule. A photo has the tag "cat". During a partition, Ada removes "cat" and
      adds "dog". On the other side, Bob adds "cat" again.
    add: {client: Ada, at: n1, key: tags/photo, value: cat, w: all, timeout: 10s}
    tolerance: {outcome: ok}
  - partition: "n1,n2|n3"
  - delete: {client: Ada, at: n1, key: tags/photo, field: cat}
    tolerance: {outcome: ok}
  - add: {client: Ada, at: n1, key: tags/photo, value: dog}
    tolerance: {outcome: ok}
  - add: {client: Bob, at: n3, key: tags/photo, value: cat}
    tolerance: {outcome: ok}

  - predict:
      ask: The partition heals. Which tags does the photo have?
      choices:
        - {text: dog, if: {values: [dog]}}
        - {text: cat and dog, if: {values: [cat, dog]}}
        - {text: none, if: {found: false}}
      answer: cat and dog
      why: Ada removed only the cat that she had seen. She had not seen Bob's add, so it stays.
    heal: {}
  - get: {client: Ada, at: n2, key: tags/photo}
    tolerance: {values: [cat, dog]}
  - name: tags are equal again
    converged: tags
    tolerance: true
  - check: {claims: [causal, set, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - start: n3
