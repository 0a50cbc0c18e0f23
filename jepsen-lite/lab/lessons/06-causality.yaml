version: 1.0.0
title: The reply before the question
description: >-
  Ada asks a question. Bob reads it and replies. Carol uses a third node, which Ada's node cannot
  reach. She must not see the reply without the question.
tags: [ap, causal, session]
remember: >-
  Causal consistency never shows an effect without its cause.
cluster:
  nodes: 3
  keyspaces:
    - {name: forum, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: the forum agrees
      converged: forum
      tolerance: true
method:
  - say: n1 and n3 cannot reach each other. n2 can reach both.
    name: cut n1 from n3
    cut: "n1<->n3"
  - name: Ada asks at n1
    put: {at: n1, key: forum/question, value: "does it scale?", session: ada}
    tolerance: {outcome: ok}
  - name: Bob reads it at n2
    get: {at: n2, key: forum/question, session: bob, until-found: 5s}
    tolerance: {value: "does it scale?"}
  - say: Bob replies at n2. n2 can send his reply directly to n3, where Carol reads. n1 cannot send the question to n3.
    name: Bob replies at n2
    put: {at: n2, key: forum/reply, value: "it depends", session: bob}
    tolerance: {outcome: ok}
  - name: Carol sees the reply at n3
    get: {at: n3, key: forum/reply, level: eventual, session: carol, until-found: 10s}
    tolerance: {value: "it depends"}
  - predict:
      ask: Carol has the reply. She reads the question from n3 at level eventual. Is it there?
      choices: ["yes", "no", sometimes]
      answer: "yes"
      why: Bob had read the question, so his reply depends on it. A replica shows a write only after it has all the writes that this write depends on.
    name: and then the question is there
    get: {at: n3, key: forum/question, level: eventual, session: carol}
    tolerance: {value: "does it scale?"}
  - say: Bob tells Dave about his reply and gives him the token of his session. Dave uses the token to read from n3.
    name: who holds Bob's token sees what Bob saw
    get: {at: n3, key: forum/question, level: causal, session: bob}
    tolerance: {value: "does it scale?"}
  - name: heal
    heal: {}
  - name: the checkers agree
    check: {claims: [causal, writes-follow-reads, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
