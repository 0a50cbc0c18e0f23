version: 1.0.0
title: A rolling upgrade
description: All nodes are restarted, one after another, while clients read and write.
tags: [cp, operations, load, linearizable]
remember: While a majority runs, the other nodes can restart, and no confirmed write is lost.
reach: Ada reaches only n1. The six clients reach every node that runs.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 3
  keyspaces:
    - {name: work, mode: cp, groups: 2}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: work, tolerance: true}
method:
  - say: >-
      To upgrade a cluster, you restart its nodes one after another. Before a node stops, it hands its
      leadership to another node and completes its pending requests. Ada leaves a note first.
    put: {client: Ada, at: n1, key: work/note, value: hello, timeout: 10s}
    tolerance: {outcome: ok}

  - say: >-
      Six clients make 600 calls while n1, n2 and n3 restart. The diagram does not show these calls. A
      few may reach a node that is restarting. They are rejected, or their result is unknown.
    name: clients
    load: {workload: register, keyspace: work, for: 15s, clients: 6, rate: 40}
    background: true
    pauses: {before: 100ms}
  - restart: n1
    pauses: {before: 2, after: 1}
  - restart: n2
    pauses: {after: 1}
  - restart: n3
    pauses: {after: 1}
  - await: {activity: clients, within: 40s}
    tolerance: {ok: [50, 100000], failed: [0, 60], unknown: [0, 30]}

  - predict:
      ask: Every node was restarted while clients were writing. How many confirmed writes are lost?
      choices:
        - {text: none, if: {verdict: pass}}
        - {text: a few, if: {verdict: fail}}
      answer: none
      why: >-
        Two of the three nodes were running at any time, and every confirmed write is on at least two
        disks. The checkers have tested all the calls.
    check: {claims: [linearizable, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
  - get: {client: Ada, at: n1, key: work/note, timeout: 10s}
    tolerance: {value: hello}
rollbacks:
  - heal
  - start: [n1, n2, n3]
