name: cheapest-shop
title: The cheapest level for a shop
task: Ada pays for an order, and Bob in the shop sees that it is paid. Then both move to a node that is cut off. They may get an error, but neither may see the order as unpaid again. Choose the cheapest level that is correct.
hint: Ada wrote the new value, and Bob only read it. They need different guarantees.
solved: Neither Ada nor Bob saw the order as unpaid again. At each cheaper level, at least one of them did.
remember: Level causal includes read-your-writes and monotonic reads. Unlike strong, it needs no round trip to a majority.
keyspace: {name: orders, mode: cp}
keys:
  - {name: orders/42, values: [unpaid, paid]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n2}
allow: [choose]
levels: [eventual, monotonic, read-your-writes, causal, strong]
setup:
  - {do: put, client: Ada}
story:
  - {do: cut, nodes: [n3]}
  - {do: put, client: Ada}
  - {do: get, client: Bob}
  - {do: move, client: Ada, node: n3}
  - {do: move, client: Bob, node: n3}
  - {do: get, client: Ada}
  - {do: get, client: Bob}
goal:
  - keeps: read-your-writes
  - keeps: monotonic-reads
