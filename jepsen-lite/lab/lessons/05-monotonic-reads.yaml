version: 1.0.0
title: Monotonic reads
description: >-
  Bob reads the score of a match several times. Each time a different node answers, and some nodes
  get the updates late.
tags: [ap, session, monotonic]
remember: >-
  Without a session guarantee, a later read can return an older value.
cluster:
  nodes: 3
  keyspaces:
    - {name: match, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: scores agree
      converged: match
      tolerance: true
method:
  - name: it is 0-0
    put: {key: match/score, value: 0-0, w: all}
    tolerance: {outcome: ok}
  - say: The score is written at n1. The other nodes get it two seconds later.
    name: messages from n1 are slow
    delay: {links: "n1->n2,n3", by: 2s}
  - predict:
      ask: There is a goal. Bob sees it at n1 and reloads the page. Now n3 answers, at level eventual. What is the score?
      choices: [1-0, 0-0]
      answer: 0-0
      why: An eventual read may return any past state. A later read may even return an older state than the read before it.
    name: a goal
    put: {at: n1, key: match/score, value: 1-0, session: stadium}
  - name: Bob sees it at n1
    get: {at: n1, key: match/score, level: eventual, session: bob}
  - name: n3 returns the older score
    get: {at: n3, key: match/score, level: eventual, session: bob}
    tolerance: {value: 0-0}
  - predict:
      ask: Bob reads from n3 again, now at level monotonic. What is the score?
      choices: [1-0, 0-0]
      answer: 1-0
      why: His session remembers what it has read. n3 waits until it has the same state, or the client asks another replica. A store could also hide each write until every replica has it. Then any replica could answer at once, even during a partition.
    name: at monotonic, n3 returns the new score
    get: {at: n3, key: match/score, level: monotonic, session: bob, timeout: 10s}
    tolerance: {outcome: ok, value: 1-0}
  - name: heal
    heal: {}
  - name: the checkers agree
    check: {claims: [monotonic-reads, levels, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
