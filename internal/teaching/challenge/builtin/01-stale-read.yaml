name: stale-read
title: A stale read
task: Make Bob read an old value, after Ada's write of a new value was acknowledged.
hint: A node that is cut off gets no new writes. Which level lets it respond anyway?
remember: An eventual read is served on both sides of a partition, so it can be stale.
keyspace: {name: orders, mode: cp}
keys:
  - {name: orders/42, values: [packed, sent, delivered, returned]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [eventual, strong]
setup:
  - {do: put, client: Ada}
goal:
  - put: {client: Ada}
    missing: No new write of Ada is acknowledged yet.
  - get: {client: Bob, returns: old}
    missing: Bob has not read an old value yet.
  - violates: linearizable
    missing: The history is still linearizable.
max_actions: 3
