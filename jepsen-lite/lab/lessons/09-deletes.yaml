version: 1.0.0
title: What was deleted stays deleted
description: >-
  A node is down while a key is deleted, and comes back with the old value. In stores that drop
  their tombstones too early, the deleted value can return. Here it does not, although this store
  keeps no tombstones.
tags: [ap, delete, conflict]
remember: >-
  A delete removes only the writes that it has seen.
cluster:
  nodes: 3
  keyspaces:
    - {name: users, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: users agree
      converged: users
      tolerance: true
method:
  - name: everybody has eve
    put: {key: users/eve, value: here, w: all}
    tolerance: {outcome: ok}
  - name: everybody has mallory
    put: {key: users/mallory, value: here, w: all}
    tolerance: {outcome: ok}
  - name: n3 is cut off
    isolate: n3
  - name: n3 writes mallory again
    put: {at: n3, key: users/mallory, value: back}
    tolerance: {outcome: ok}
  - name: and goes away
    kill: n3
  - name: eve is deleted at n1
    delete: {at: n1, key: users/eve, session: admin}
    tolerance: {outcome: ok}
  - name: mallory is deleted at n1
    delete: {at: n1, key: users/mallory, session: admin}
    tolerance: {outcome: ok}
  - say: n1 and n2 now write so much data that they drop the deletes from their logs. The logs in this lesson are short. A real node keeps 64 MB.
    name: a picture
    put: {at: n1, key: users/bob, value: a teapot, size: 100000, w: majority}
    tolerance: {outcome: ok}
  - name: and another
    put: {at: n1, key: users/ann, value: a kettle, size: 100000, w: majority}
    tolerance: {outcome: ok}
  - say: n3 comes back and still has eve. The other nodes have deleted eve and keep no tombstone. The replicas now exchange what they have.
    name: the links are whole
    heal: {}
  - name: n3 comes back
    start: n3
  - name: users are equal again
    converged: users
    tolerance: true
  - predict:
      ask: All replicas are equal again. Where is eve?
      choices: [everywhere, nowhere]
      answer: nowhere
      why: Each replica knows which writes it has received. If it has received a write but no longer holds the value, the value was deleted. So it needs no tombstone.
    name: eve is nowhere
    replicas: users/eve
    tolerance: {n1: [], n2: [], n3: []}
  - predict:
      ask: n1 deleted mallory, and n3 wrote mallory again. Neither node knew of the other change. Is mallory gone or back?
      choices: [gone, back]
      answer: back
      why: A delete removes only the writes that it has seen. The write of n3 was concurrent, so its value stays.
    name: mallory is back
    get: {at: n1, key: users/mallory}
    tolerance: {value: back}
  - say: The admin sees mallory and deletes it again. This delete has seen the write of n3, so it removes the value.
    name: mallory is deleted for good
    delete: {at: n1, key: users/mallory, session: admin}
    tolerance: {outcome: ok}
  - name: users are equal in the end
    converged: users
    tolerance: true
  - name: mallory is nowhere
    replicas: users/mallory
    tolerance: {n1: [], n2: [], n3: []}
  - name: the checkers agree
    check: {claims: [causal, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
  - name: everybody runs at the end
    start: n3
