version: 1.0.0
title: Read your own writes, behind a load balancer
description: >-
  Ada writes a post and reads it at once. A load balancer sends her write to one node and her read
  to another node, which does not have the post yet.
tags: [ap, session, read-your-writes, token]
remember: >-
  The next replica may lack what you have just written, unless your read carries your session's
  token.
cluster:
  nodes: 3
  keyspaces:
    - {name: posts, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: posts agree
      converged: posts
      tolerance: true
method:
  - say: Messages from n1 now arrive two seconds late. n1 still accepts posts at once, because a write needs only one replica here.
    name: messages from n1 are slow
    delay: {links: "n1->n2,n3", by: 2s}
  - predict:
      ask: Ada posts at n1. Her next request goes to n2, which reads at level eventual. What does she see?
      choices: [hello, nothing]
      answer: nothing
      why: An eventual read may return an old state. n2 does not have her post yet.
    name: Ada posts at n1
    put: {at: n1, key: posts/ada, value: hello, session: ada}
  - name: her post has not reached n2 yet
    get: {at: n2, key: posts/ada, level: eventual, session: ada}
    tolerance: {outcome: ok, found: false}
  - predict:
      ask: She posts once more and reads from n2 again, now at level read-your-writes and with the token of her session. What does she see?
      choices: [her post at once, her post after a wait, nothing]
      answer: her post after a wait
      why: The token identifies her write. n2 waits until it has this write, or asks a replica that has it.
    name: Ada posts once more at n1
    put: {at: n1, key: posts/ada, value: hello there, session: ada}
  - name: at read-your-writes it is there
    get: {at: n2, key: posts/ada, level: read-your-writes, session: ada, timeout: 10s}
    tolerance: {outcome: ok, value: hello there, took_ms: [500, 10000]}
  - say: Now n1 is cut off from the other nodes, and Ada writes another post there.
    name: n1 is cut off
    isolate: n1
  - name: Ada posts again at n1
    put: {at: n1, key: posts/ada, value: hello again, session: ada}
    tolerance: {outcome: ok}
  - predict:
      ask: n2 cannot get the new post. What does it answer when Ada reads?
      choices: [hello there, that it cannot serve her session]
      answer: that it cannot serve her session
      why: The store never weakens a consistency level silently. A program can choose a fallback, such as a weaker level.
    name: n2 returns an error, not an older post
    get: {at: n2, key: posts/ada, level: read-your-writes, session: ada, timeout: 1s}
    tolerance: {code: [SessionUnreachable, Unavailable]}
  - name: others are served there
    get: {at: n2, key: posts/ada, level: read-your-writes, session: bob}
    tolerance: {outcome: ok, value: hello there}
  - name: heal
    heal: {}
  - name: after the heal, n3 has the post
    get: {at: n3, key: posts/ada, level: read-your-writes, session: ada, timeout: 10s}
    tolerance: {value: hello again}
  - name: the checkers agree
    check: {claims: [read-your-writes, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
