name: no-quorum
title: No quorum
task: Let Ada write a new price. Then make a quorum read of Bob fail.
hint: A quorum read needs two of the three nodes.
solved: Bob's node could not reach a second node.
keyspace: {name: prices, mode: ap}
keys:
  - {name: prices/tea, values: [3 euros, 4 euros]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [eventual, quorum]
setup:
  - {do: put, client: Ada}
goal:
  - put: {client: Ada}
    missing: Ada has not written yet.
  - get: {client: Bob, level: quorum, outcome: fail}
    missing: No quorum read of Bob has failed yet.
