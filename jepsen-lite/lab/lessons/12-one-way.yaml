version: 1.0.0
title: One-way links and unknown outcomes
description: >-
  The leader can send messages but cannot receive any. The followers store its writes, but their answers
  are lost.
tags: [cp, partition, one-way, unknown]
remember: A request that gets no answer may still have been carried out.
cluster:
  nodes: 3
  keyspaces:
    - {name: accounts, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: accounts, tolerance: true}
method:
  - say: n1 is the leader. Ada's account has a balance of 10.
    transfer-leader: {keyspace: accounts, to: n1}
  - put: {client: Ada, at: n1, key: accounts/ada, value: "10"}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        Now all messages to n1 are lost, but messages from n1 still arrive. At this moment, Ada changes
        the balance to 20 at n1. What is the result?
      choices:
        - {text: done, if: {outcome: ok}}
        - {text: certainly not done, if: {outcome: fail}}
        - {text: unknown, if: {outcome: unknown}}
      answer: unknown
      why: The followers may have stored the write, but n1 cannot find out.
    transfer-leader: {keyspace: accounts, to: n1}
  - cut: "n2,n3->n1"
  - name: the write is not confirmed
    put: {client: Ada, at: n1, key: accounts/ada, value: "20", timeout: 1s}
    tolerance: {outcome: unknown}

  - say: >-
      n2 and n3 elect a new leader. After an unknown result, a client should read before it tries again.
      Ada reads at n2 and sees whether her write took effect.
    leader: {keyspace: accounts, among: [n2, n3], within: 20s}
    tolerance: {type: regex, pattern: "^n[23]$"}
  - get: {client: Ada, at: n2, key: accounts/ada, level: strong, timeout: 10s}
    tolerance: {value: ["10", "20"]}

  - say: >-
      Bob changes the balance to 30 at n3. Then the links are repaired, and n1 has the same value as the
      others.
    put: {client: Bob, at: n3, key: accounts/ada, value: "30", timeout: 10s}
    tolerance: {outcome: ok}
  - heal
  - get: {client: Ada, at: n1, key: accounts/ada, level: strong, timeout: 10s}
    tolerance: {value: "30"}
  - check: {model: linearizable}
    tolerance: {violated: false}
  - check: {claims: [linearizable, outcomes, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
