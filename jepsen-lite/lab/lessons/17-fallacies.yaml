version: 1.0.0
title: The eight fallacies of distributed computing
description: >-
  A fallacy is a common but false belief. For seven of these eight, you see a moment in which the belief
  is false. The lesson cannot show the one about security.
tags: [network, client, latency]
remember: A network fails, is slow, costs money and changes. Write your program for that.
reach: A request goes to the node in the story. If the story names none, the client can reach every node.
sources:
  - title: Peter Bailis and Kyle Kingsbury, The Network Is Reliable (2014)
    url: https://doi.org/10.1145/2643130
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: bank, mode: cp}
    - {name: cart, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: bank, tolerance: true}
    - {converged: cart, tolerance: true}
method:
  - say: >-
      Fallacy 1: the network is reliable. Ada has a balance of 1, and n2 is the leader. Soon its
      messages to n1 will be lost for two seconds.
    transfer-leader: {keyspace: bank, to: n2}
  - incr: {session: Ada, at: n1, key: bank/ada, by: 1}
    tolerance: {value: "1"}

  - predict:
      ask: >-
        Ada adds 10 at n1. Her client gets no response and sends the request again. What is her balance?
      choices:
        - {text: "1", if: {value: "1"}}
        - {text: "11", if: {value: "11"}}
        - {text: "21", if: {value: "21"}}
      answer: "11"
      why: >-
        Each write has a number, which the nodes remember. A repeated write is not applied again. It
        gets the response to the first one.
    cut: "n2->n1"
  - name: a deposit
    incr: {session: Ada, at: n1, key: bank/ada, by: 10, timeout: 20s}
    background: true
  - heal: {}
    pauses: {before: 2}
  - name: a deposit is made once
    await: {activity: a deposit, within: 20s}
    tolerance: {value: "11"}

  - clear: true
    say: >-
      Fallacy 2: latency is zero. Messages to and from the leader n2 now take 50 ms. A strong read at n1
      needs two round trips: one to n2, and one from there to a majority.
    transfer-leader: {keyspace: bank, to: n2}
  - delay: {links: "n1,n3<->n2", by: 50ms}
  - get: {client: Ada, at: n1, key: bank/ada, level: strong, timeout: 10s}
    tolerance: {value: "11", round_trips: 2, took_ms: [200, 10000]}

  - clear: true
    say: >-
      Fallacy 3: bandwidth is infinite. The links of n3 now carry 200 KB per second. A word reaches all
      nodes at once. A picture of 100 KB needs half a second.
    heal: {}
  - narrow: {links: "n1,n2<->n3", rate: 200000}
  - put: {client: Ada, at: n1, key: cart/word, value: tea, w: all, timeout: 10s}
    tolerance: {outcome: ok}
  - put: {client: Ada, at: n1, key: cart/picture, value: teapot, size: 100000, w: all, timeout: 20s}
    tolerance: {outcome: ok, took_ms: [400, 20000]}

  - clear: true
    say: >-
      Fallacy 4: the network is secure. This lesson cannot show who is listening. Fallacy 5: the
      topology does not change. Here n3 stops, and Ada's client uses another node.
    heal: {}
  - kill: n3
  - put: {client: Ada, key: cart/ada, value: milk, timeout: 10s}
    tolerance: {outcome: ok}

  - clear: true
    say: >-
      Fallacy 6: there is one administrator. n3 is back. One administrator makes n1 the leader and tells
      nobody. Bob's client has to discover the new leader.
    restart: n3
  - transfer-leader: {keyspace: bank, to: n1}
  - put: {client: Bob, at: n3, key: bank/bob, value: "5", timeout: 10s}
    tolerance: {outcome: ok, node: n1}

  - say: >-
      Fallacy 7: transport costs nothing. Every request costs time and money. If 200 callers read one
      key separately, they send 200 requests. If they share the requests in progress, they send fewer
      than half as many.
    crowd: {key: cart/word, level: eventual, callers: 200, plain: true}
    tolerance: {served: 200, requests: [200, 10000]}
  - crowd: {key: cart/word, level: eventual, callers: 200}
    tolerance: {served: 200, requests: [1, 99]}

  - say: >-
      Fallacy 8: the network is homogeneous, which means that all its parts are alike. Here n2 has slow
      links and an old disk, on which each write takes a second longer.
    slow-disk: {node: n2, by: 1s}
  - narrow: {links: "n1,n3<->n2", rate: 200000}

  - predict:
      ask: n1 is the leader, and Bob writes at n3. Does his write wait for n2?
      choices:
        - {text: "yes", if: {took_ms: [1000, 20000]}}
        - {text: "no", if: {took_ms: [0, 999]}}
      answer: "no"
      why: >-
        n1 and n3 are a majority, and both are fast. A store that waited for every node would be as slow
        as its slowest one.
    put: {client: Bob, at: n3, key: bank/bob, value: "6", timeout: 20s}
    tolerance: {outcome: ok, took_ms: [0, 999]}
  - slow-disk: {node: n2, by: 0s}
  - heal
  - check: {claims: [linearizable, exactly-once, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - slow-disk: {node: n2, by: 0s}
  - heal
  - start: n3
