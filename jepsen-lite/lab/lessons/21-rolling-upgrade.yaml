version: 1.0.0
title: A rolling upgrade
description: >-
  All nodes are restarted, one after another, while clients read and write.
tags: [cp, operations, load, linearizable]
remember: >-
  While a majority runs, the other nodes can restart without the loss of an acknowledged write.
cluster:
  nodes: 3
  keyspaces:
    - {name: work, mode: cp, groups: 2}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: work agrees
      converged: work
      tolerance: true
method:
  - name: clients
    load: {workload: register, keyspace: work, for: 15s, clients: 6, rate: 40}
    background: true
    pauses: {before: 100ms}
  - say: Six clients read and write. Before a node stops, it hands over its leadership and answers the requests that it has received.
    name: n1 is upgraded
    restart: n1
    pauses: {before: 2, after: 1}
  - name: n2 is upgraded
    restart: n2
    pauses: {after: 1}
  - name: n3 is upgraded
    restart: n3
    pauses: {after: 1}
  - say: The clients had 600 calls to make. Some reached a node that was restarting. These calls were refused, or their outcome is unknown. This happens to few calls.
    name: what the clients came to
    await: {activity: clients, within: 40s}
    tolerance: {ok: [50, 100000], failed: [0, 60], unknown: [0, 30]}
  - predict:
      ask: Every node was restarted while clients were writing. How many acknowledged writes are lost?
      choices: [none, a few]
      answer: none
      why: Two of the three nodes were running at any time, and every acknowledged write is on at least two disks.
    name: the checkers agree
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: links at the end
    heal: {}
  - name: everybody runs at the end
    start: [n1, n2, n3]
