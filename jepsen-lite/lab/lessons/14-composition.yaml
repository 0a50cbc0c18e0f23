version: 1.0.0
title: Sequential consistency does not compose
description: >-
  In one cp group, all sessions that read at level causal see the writes in the same order. Two
  such groups have no common order, because sequential consistency does not compose.
tags: [cp, causal, sequential, groups]
remember: >-
  Linearizability composes, and sequential consistency does not.
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: left, mode: cp}
    - {name: right, mode: cp}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: left agrees
      converged: left
      tolerance: true
    - name: right agrees
      converged: right
      tolerance: true
method:
  - name: n1 leads left
    transfer-leader: {keyspace: left, to: n1}
  - name: n2 leads right
    transfer-leader: {keyspace: right, to: n2}
  - name: Ada is at n1
    put: {at: n1, key: left/hello, value: from Ada, session: ada}
    tolerance: {outcome: ok}
  - name: Bob is at n2
    put: {at: n2, key: right/hello, value: from Bob, session: bob}
    tolerance: {outcome: ok}
  - say: >-
      Messages between n1 and n2 now take a second. n3 is close to both. Ada raises her flag in
      the keyspace left and then looks for Bob's flag. Bob raises his flag in the keyspace right
      and then looks for Ada's flag.
    name: n1 and n2 are far apart
    delay: {links: "n1<->n2", by: 1s}
  - predict:
      ask: Ada and Bob both raise their flags first and then read at level causal. Is it possible that neither sees the other flag?
      choices: ["yes", "no"]
      answer: "yes"
      why: If all writes had one order, the second writer would see the first flag. But each group has its own order, and there is no order across the two groups.
    name: Ada raises her flag
    put: {at: n1, key: left/flag, value: up, session: ada}
  - name: Bob raises his flag
    put: {at: n2, key: right/flag, value: up too, session: bob}
  - name: Ada sees no flag
    get: {at: n1, key: right/flag, level: causal, session: ada}
    tolerance: {outcome: ok, found: false}
  - name: nor does Bob
    get: {at: n2, key: left/flag, level: causal, session: bob}
    tolerance: {outcome: ok, found: false}
  - say: They try it again with both flags in the same group. Ada raises her flag first. Then Bob raises his flag at n3.
    name: Ada raises a flag on the left
    put: {at: n1, key: left/ada, value: up again, session: ada, timeout: 10s}
    tolerance: {outcome: ok}
  - name: Bob raises one beside it
    put: {at: n3, key: left/bob, value: up as well, session: bob, timeout: 10s}
    tolerance: {outcome: ok}
  - predict:
      ask: Now Bob reads Ada's flag from n2, again at level causal. n2 has neither flag yet. Is it possible that Bob does not see Ada's flag?
      choices: ["yes", "no"]
      answer: "no"
      why: Both flags are in the same log, and Ada's flag comes first. Bob's session must see every write before his own, so it sees Ada's flag.
    name: Bob sees hers
    get: {at: n2, key: left/ada, level: causal, session: bob, timeout: 20s}
    tolerance: {value: up again}
  - name: heal
    heal: {}
  - say: A client that needs one order across both groups reads at level strong. Strong reads are linearizable, and linearizability composes.
    name: at strong nobody misses a flag
    get: {at: n1, key: right/flag, level: strong, session: ada, timeout: 10s}
    tolerance: {value: up too}
  - name: the checkers agree
    check: {claims: [linearizable, causal, read-your-writes, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
