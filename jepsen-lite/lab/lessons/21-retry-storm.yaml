version: 1.0.0
title: Retry storms and retry budgets
description: >-
  No node can respond, and 200 callers try again and again. What do these retries do to a cluster that is
  already in trouble?
tags: [client, retry, overload]
remember: Retries send the most requests when the cluster can handle the fewest. A budget limits them.
reach: Ada reaches only n1. The 200 callers reach every node, also during the partition.
sources:
  - title: Nathan Bronson and others, Metastable Failures in Distributed Systems (2021)
    url: https://doi.org/10.1145/3458336.3465286
cluster:
  nodes: 3
  keyspaces:
    - {name: prices, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: prices, tolerance: true}
method:
  - say: >-
      A shop reads its prices with level quorum, which needs two of three nodes. Now every node is cut
      off, so Ada's read fails.
    put: {client: Ada, at: n1, key: prices/tea, value: "3", w: all}
    tolerance: {outcome: ok}
  - partition: "n1|n2|n3"
  - get: {client: Ada, at: n1, key: prices/tea, level: quorum, timeout: 1s}
    tolerance: {code: Unavailable}

  - predict:
      ask: >-
        200 callers read the price. The diagram does not show them. Each caller tries again when a read
        fails. How many requests does one call cause?
      choices:
        - {text: "1", if: {per_call: 1}}
        - {text: about 1.2, if: {per_call: [1.01, 1.25]}}
        - {text: 3 or more, if: {per_call: [3, 1000]}}
      answer: 3 or more
      why: >-
        This is a retry storm. It can keep a cluster overloaded even after the first fault is repaired.
    crowd: {key: prices/tea, level: quorum, callers: 200, plain: true, timeout: 4s}
    tolerance: {served: 0, per_call: [3, 1000]}

  - predict:
      ask: >-
        Now the callers use dialkv's client with its default settings. It tries each call up to four
        times. How many requests does one call cause on average?
      choices:
        - {text: at most about 1.2, if: {per_call: [1, 1.25]}}
        - {text: "4", if: {per_call: [3, 4]}}
      answer: at most about 1.2
      why: >-
        All calls of a client share a retry budget: one retry for every five calls. That is enough when
        a few calls fail, and it prevents a storm when all fail.
    name: callers with a budget
    crowd: {key: prices/tea, level: quorum, callers: 200, timeout: 4s}
    tolerance: {served: 0, per_call: [1, 1.25]}

  - say: >-
      The partition heals, and Ada and all 200 callers get the price. The first attempt of a call is
      always allowed, even when the budget is used up.
    heal: {}
  - crowd: {key: prices/tea, level: quorum, callers: 200, timeout: 10s}
    tolerance: {served: 200, per_call: [1, 1.25]}
  - get: {client: Ada, at: n1, key: prices/tea, level: quorum, timeout: 10s}
    tolerance: {value: "3"}
rollbacks:
  - heal
