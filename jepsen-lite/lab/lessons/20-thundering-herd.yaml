version: 1.0.0
title: The thundering herd
description: >-
  Many clients send the same request at the same moment, because a key is suddenly popular or
  because the cluster has just come back.
tags: [client, single-flight, jitter, overload]
remember: >-
  When many clients want the same at the same moment, let them share one answer or come one after
  another.
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: news, mode: ap, conflict: lww}
    - {name: seats, mode: cp}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: news agree
      converged: news
      tolerance: true
    - name: seats agree
      converged: seats
      tolerance: true
method:
  - name: a headline
    put: {key: news/top, value: it rains, w: all}
    tolerance: {outcome: ok}
  - name: two hundred who ask for themselves
    crowd: {key: news/top, level: eventual, callers: 200, plain: true}
    tolerance: {served: 200, requests: [200, 10000]}
  - predict:
      ask: Two hundred callers in one program read the headline at the same moment, at level eventual. How many requests does the program send?
      choices: [two hundred, a few]
      answer: a few
      why: An eventual read may return an old state. So a caller can wait for a read that is already in progress, and all callers get a copy of its answer.
    name: two hundred callers, a few requests
    crowd: {key: news/top, level: eventual, callers: 200}
    tolerance: {served: 200, requests: [1, 50]}
  - name: n1 leads seats
    transfer-leader: {keyspace: seats, to: n1}
  - name: seat 7 is free
    put: {at: n1, key: seats/7, value: free, timeout: 10s}
    tolerance: {outcome: ok}
  - name: so says n3
    get: {at: n3, key: seats/7, level: strong, timeout: 10s}
    tolerance: {value: free}
  - say: Messages from n1 and n2 to n3 now take half a second. A strong read at n3 therefore takes that long.
    name: n3 hears late
    delay: {links: "n1,n2->n3", by: 500ms}
  - predict:
      ask: A strong read of seat 7 begins at n3. Then the seat is sold, and another strong read begins at n3 while the first is still in progress. May it use the answer of the first read?
      choices: ["yes", "no"]
      answer: "no"
      why: The first read began before the sale and may return free. The second read began after the sale, so it must return sold.
    name: a strong read is under way
    get: {at: n3, key: seats/7, level: strong, timeout: 10s}
    background: true
  - name: the seat is sold
    put: {at: n1, key: seats/7, value: sold, timeout: 10s}
    pauses: {before: 100ms}
  - name: a strong read waits for no other
    get: {at: n3, key: seats/7, level: strong, timeout: 10s}
    tolerance: {value: sold}
  - name: heal
    heal: {}
  - say: Fifty programs are about to read the headline. Then the power fails, and all three nodes stop.
    name: fifty programs
    crowd: {key: news/top, level: eventual, callers: 50, clients: 50, later: 2s, timeout: 40s}
    background: true
  - name: all nodes die
    kill: [n1, n2, n3]
    pauses: {before: 1}
  - name: the power is back
    start: [n1, n2, n3]
    pauses: {before: 3}
  - predict:
      ask: All fifty programs wait for the cluster to come back. Do they come at once?
      choices: [all at once, one after the other]
      answer: one after the other
      why: Each client waits for a random time before it tries again. With equal waiting times, all clients would send their requests at the same moment each time.
    name: they come one after the other
    await: {activity: fifty programs, within: 40s}
    tolerance: {served: 50, apart_ms: [100, 40000]}
  - name: the checkers agree
    check: {claims: [linearizable, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
  - name: everybody runs at the end
    start: [n1, n2, n3]
