version: 1.0.0
title: A link that works one way
description: >-
  The leader can send messages but cannot receive any. The followers carry out its requests, but
  their answers are lost.
tags: [cp, partition, one-way, unknown]
remember: >-
  A request without an answer may have been carried out.
cluster:
  nodes: 3
  keyspaces:
    - {name: accounts, mode: cp}
steady-state-hypothesis:
  title: one leader, one history
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: accounts agree
      converged: accounts
      tolerance: true
method:
  - name: n1 leads accounts
    transfer-leader: {keyspace: accounts, to: n1}
  - name: a balance
    put: {at: n1, key: accounts/ada, value: "10"}
    tolerance: {outcome: ok}
  - say: Messages from n2 and n3 to n1 are lost. Messages from n1 still arrive. At this moment, a customer makes a deposit at n1.
    name: n1 hears nothing
    cut: "n2,n3->n1"
  - name: a deposit
    put: {at: n1, key: accounts/ada, value: "20", timeout: 1s}
    background: true
  - predict:
      ask: What is the customer told?
      choices: [done, not done, unknown]
      answer: unknown
      why: The followers may have the deposit on disk, but n1 cannot find out. So it reports the outcome as unknown.
    name: the deposit is not acknowledged
    await: a deposit
    tolerance: {outcome: unknown}
  - name: the others elect one who hears
    leader: {keyspace: accounts, among: [n2, n3], within: 20s}
    tolerance: {type: regex, pattern: "^n[23]$"}
  - say: After an unknown outcome, a client should read the value before it tries again.
    name: a look tells
    get: {at: n2, key: accounts/ada, level: strong, timeout: 10s}
    tolerance: {value: ["10", "20"]}
  - name: the others go on
    put: {at: n3, key: accounts/ada, value: "30", timeout: 10s}
    tolerance: {outcome: ok}
  - name: heal
    heal: {}
  - name: one history
    get: {at: n1, key: accounts/ada, level: strong, timeout: 10s}
    tolerance: {value: "30"}
  - name: the checkers agree
    check: {claims: [linearizable, outcomes, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
