# What was done by hand on the page of a cluster, and what came back. Play it again:
#   kvctl lab run FILE
version: 1.0.0
title: "Done by hand, 2026-12-21 12:15"
description: "Recorded on the page of a cluster. Each answer has to come out as it did."
tags: [recorded]
cluster: {nodes: 3, keyspaces: [{name: carts, mode: ap, replicas: 3, groups: 1, conflict: siblings, durability: fsync, w: local}, {name: orders, mode: cp, replicas: 3, groups: 1}]}
steady-state-hypothesis:
  title: everybody serves
  probes:
    - {type: probe, name: all nodes ready, provider: {type: kv, func: ready}, tolerance: true}
runtime: {hypothesis: {strategy: before-method-only}}
method:
  - {type: probe, name: put orders/42, provider: {type: kv, func: put, arguments: {key: orders/42, session: me, value: paid, timeout: "10s"}}, tolerance: {outcome: ok}}
  - {type: probe, name: get orders/42 at n2, provider: {type: kv, func: get, arguments: {key: orders/42, session: me, at: n2, level: strong, timeout: "10s"}}, tolerance: {outcome: ok, values: [paid]}}
  - {type: probe, name: put carts/ada at n1, provider: {type: kv, func: put, arguments: {key: carts/ada, session: me, at: n1, value: tea, timeout: "10s"}}, tolerance: {outcome: ok}}
  - {type: action, name: "partition n1|n2,n3", provider: {type: kv, func: partition, arguments: {groups: "n1|n2,n3"}}, pauses: {before: "500ms"}}
  - {type: probe, name: put carts/ada at n1, provider: {type: kv, func: put, arguments: {key: carts/ada, session: me, at: n1, value: "tea, milk", timeout: "2s"}}, tolerance: {outcome: [fail, unknown]}}
  - {type: probe, name: put carts/bob at n1, provider: {type: kv, func: put, arguments: {key: carts/bob, session: me, at: n1, value: milk, timeout: "10s"}}, tolerance: {outcome: ok}}
  - {type: probe, name: put carts/bob at n3, provider: {type: kv, func: put, arguments: {key: carts/bob, session: you, at: n3, value: cake, timeout: "10s"}}, tolerance: {outcome: ok}}
  - {type: probe, name: get orders/42 at n1, provider: {type: kv, func: get, arguments: {key: orders/42, session: me, at: n1, level: strong, timeout: "2s"}}, tolerance: {outcome: [fail, unknown]}}
  - {type: probe, name: get orders/42 at n1, provider: {type: kv, func: get, arguments: {key: orders/42, session: you, at: n1, level: eventual, timeout: "10s"}}, tolerance: {outcome: ok, values: [paid]}}
  - {type: action, name: heal, provider: {type: kv, func: heal}}
  - {type: probe, name: get carts/bob at n2, provider: {type: kv, func: get, arguments: {key: carts/bob, session: me, at: n2, level: quorum, timeout: "10s"}}, tolerance: {outcome: ok, values: [milk, cake]}, pauses: {before: "1s"}}
  - {type: action, name: "delay n1->n2", provider: {type: kv, func: delay, arguments: {links: "n1->n2", by: "20ms"}}}
  - {type: action, name: heal, provider: {type: kv, func: heal}}
  - {type: action, name: kill n3, provider: {type: kv, func: kill, arguments: {node: n3}}}
  - {type: probe, name: delete orders/42, provider: {type: kv, func: delete, arguments: {key: orders/42, session: me, timeout: "10s"}}, tolerance: {outcome: ok}}
  - {type: action, name: restart n3, provider: {type: kv, func: restart, arguments: {node: n3}}}
  - {type: probe, name: get orders/42, provider: {type: kv, func: get, arguments: {key: orders/42, session: me, level: strong, timeout: "10s"}}, tolerance: {outcome: ok, found: false}}
rollbacks:
  - {type: action, name: heal at the end, provider: {type: kv, func: heal}}
