version: 1.0.0
title: The retry storm, and the budget
description: >-
  No node can answer, and two hundred callers try again and again. What do these retries do to a
  cluster that is already overloaded?
tags: [client, retry, overload]
remember: >-
  Retries send the most requests when the cluster can handle the fewest.
cluster:
  nodes: 3
  keyspaces:
    - {name: prices, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: prices agree
      converged: prices
      tolerance: true
method:
  - name: a price
    put: {key: prices/tea, value: "3", w: all}
    tolerance: {outcome: ok}
  - say: Prices are read at level quorum. Now each node is isolated, so no node can reach a quorum.
    name: everybody is alone
    partition: "n1|n2|n3"
  - predict:
      ask: Two hundred callers read the price. Each caller whose read fails tries again. How many requests does one call cause?
      choices: [one, one and a fifth, three or more]
      answer: three or more
      why: The cluster gets the most requests when it can handle the fewest. Such retries can keep a cluster overloaded after the first fault is repaired.
    name: callers who ask again
    crowd: {key: prices/tea, level: quorum, callers: 200, plain: true, timeout: 4s}
    tolerance: {served: 0, per_call: [3, 1000]}
  - predict:
      ask: Now the callers use the client with its default settings. It tries each call up to four times. How many requests does one call cause on average?
      choices: [four, one and a fifth, one]
      answer: one and a fifth
      why: All calls of a client share a retry budget, which allows one retry for every five calls. That is enough when a few calls fail, and it prevents an overload when all fail.
    name: callers with a budget
    crowd: {key: prices/tea, level: quorum, callers: 200, timeout: 4s}
    tolerance: {served: 0, per_call: [1, 1.25]}
  - name: heal
    heal: {}
  - say: The first attempt of a call is always allowed, even when the retry budget is used up.
    name: all are served again
    crowd: {key: prices/tea, level: quorum, callers: 200, timeout: 10s}
    tolerance: {served: 200, per_call: [1, 1.25]}
rollbacks:
  - name: heal at the end
    heal: {}
