version: 1.0.0
title: The thundering herd
description: >-
  Many clients send the same request at the same moment, because a key is suddenly popular or because
  the cluster has just come back.
tags: [client, single-flight, jitter, overload]
remember: >-
  When many clients want the same thing at the same moment, let them share one response, or let them come
  at different times.
reach: Ada reaches only n1, and Bob and Carol only n3. The other callers reach every node that runs.
sources:
  - title: Rajesh Nishtala and others, Scaling Memcache at Facebook (2013)
    url: https://www.usenix.org/conference/nsdi13/technical-sessions/presentation/nishtala
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: news, mode: ap, conflict: lww}
    - {name: seats, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: news, tolerance: true}
    - {converged: seats, tolerance: true}
method:
  - say: >-
      Ada writes a headline, and 200 callers in one program read it at the same moment. A simple client
      sends 200 requests. The diagram does not show these callers.
    put: {client: Ada, at: n1, key: news/top, value: rain, w: all}
    tolerance: {outcome: ok}
  - crowd: {key: news/top, level: eventual, callers: 200, plain: true}
    tolerance: {served: 200, requests: [200, 10000]}

  - predict:
      ask: >-
        The 200 callers read again with level eventual, now through dialkv's client. How many requests
        does it send?
      choices:
        - {text: "200", if: {requests: [200, 10000]}}
        - {text: far fewer, if: {requests: [1, 50]}}
      answer: far fewer
      why: >-
        An eventual read may return an old value. So a caller can wait for a read that is already in
        progress, and share its response.
    crowd: {key: news/top, level: eventual, callers: 200}
    tolerance: {served: 200, requests: [1, 50]}

  - clear: true
    say: >-
      Can strong reads share a response too? Seat 7 is free. Messages to n3 now take half a second, so a
      strong read there is slow.
    transfer-leader: {keyspace: seats, to: n1}
  - put: {client: Ada, at: n1, key: seats/7, value: free, timeout: 10s}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n3, key: seats/7, level: strong, timeout: 10s}
    tolerance: {value: free}
  - delay: {links: "n1,n2->n3", by: 500ms}

  - predict:
      ask: >-
        Bob begins a strong read at n3. Ada buys the seat. Then Carol begins a strong read at n3, while
        Bob still waits. May she share his response?
      choices:
        - {text: "yes", if: {value: free}}
        - {text: "no", if: {value: sold}}
      answer: "no"
      why: >-
        Bob's read began before the sale, so it may return "free". Carol's read began after the sale, so
        it must return "sold".
    name: Bob's read
    get: {client: Bob, at: n3, key: seats/7, level: strong, timeout: 10s}
    background: true
  - put: {client: Ada, at: n1, key: seats/7, value: sold, timeout: 10s}
    pauses: {before: 100ms}
  - name: Carol's read
    get: {client: Carol, at: n3, key: seats/7, level: strong, timeout: 10s}
    background: true
  - await: Bob's read
  - name: a strong read shares no earlier response
    await: Carol's read
    tolerance: {value: sold}

  - predict:
      ask: >-
        The power fails, and all nodes stop. Fifty programs want the headline and keep trying. The nodes
        start again. When do the programs get their responses?
      choices:
        - {text: all at the same moment, if: {apart_ms: [0, 99]}}
        - {text: at different times, if: {apart_ms: [100, 40000]}}
      answer: at different times
      why: >-
        Each client waits for a random time before it tries again. This is called jitter. With equal
        waits, all clients would arrive together each time.
    heal: {}
  - name: fifty programs
    crowd: {key: news/top, level: eventual, callers: 50, clients: 50, later: 2s, timeout: 40s}
    background: true
  - kill: [n1, n2, n3]
    pauses: {before: 1}
  - start: [n1, n2, n3]
    pauses: {before: 3}
  - await: {activity: fifty programs, within: 40s}
    tolerance: {served: 50, apart_ms: [100, 40000]}
  - check: {claims: [linearizable, levels, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - start: [n1, n2, n3]
