name: cheapest-cart
title: The cheapest level for a cart
task: Ada puts a book in her cart. Then her phone moves to a node that is cut off. She may get an error, but never her old cart. Choose the cheapest level that is correct.
hint: Whose write must Ada see? Does she need the writes of other people?
solved: Ada never saw her old cart. At each cheaper level, she did.
remember: Choose the weakest level that prevents the anomaly. A stronger level waits or refuses more often.
keyspace: {name: carts, mode: cp}
keys:
  - {name: carts/ada, values: [empty, book]}
clients:
  - {name: Ada, node: n1}
allow: [choose]
levels: [eventual, monotonic, read-your-writes, causal, strong]
setup:
  - {do: put, client: Ada}
story:
  - {do: cut, nodes: [n3]}
  - {do: put, client: Ada}
  - {do: move, client: Ada, node: n3}
  - {do: get, client: Ada}
  - {do: heal}
  - {do: get, client: Ada}
goal:
  - keeps: read-your-writes
