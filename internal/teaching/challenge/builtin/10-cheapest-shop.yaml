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
variants:
  - task: >-
      Ada pays for an order. Then she and Bob move to a node that was cut off before she paid. Bob opens the order for
      the first time, and may see it as unpaid. Ada may get an error, but must never see it as unpaid. Choose the
      cheapest level that is correct.
    hint: &hint Which node serves each read, and does it have the write? What has the reader written or read before?
    solved: Ada never saw the order as unpaid. At each cheaper level, she did.
    story:
      - {do: cut, nodes: [n3]}
      - {do: put, client: Ada}
      - {do: move, client: Ada, node: n3}
      - {do: move, client: Bob, node: n3}
      - {do: get, client: Ada}
      - {do: get, client: Bob}
  - task: >-
      Ada pays for an order, and Bob in the shop sees that it is paid. Ada stays at her node, but Bob moves to a node
      that was cut off before she paid. They may get an error, but neither may see the order as unpaid again. Choose
      the cheapest level that is correct.
    hint: *hint
    solved: Neither Ada nor Bob saw the order as unpaid again. At each cheaper level, Bob did.
    story:
      - {do: cut, nodes: [n3]}
      - {do: put, client: Ada}
      - {do: get, client: Bob}
      - {do: move, client: Bob, node: n3}
      - {do: get, client: Ada}
      - {do: get, client: Bob}
  - task: >-
      Bob in the shop sees an unpaid order. Then his node is cut off. Ada pays at another node, and shows Bob her
      receipt. He reads the order again. He may get an error, but must not see it as unpaid. Choose the cheapest level
      that is correct.
    hint: *hint
    solved: Bob never saw the order as unpaid after Ada had paid. At each cheaper level, he did.
    story:
      - {do: get, client: Bob}
      - {do: cut, nodes: [n2]}
      - {do: put, client: Ada}
      - {do: get, client: Bob}
    goal:
      - keeps: linearizable
  - task: >-
      Ada pays for an order, and Bob in the shop sees that it is paid. Both stay at their nodes, which are then cut off
      from each other. They may get an error, but neither may see the order as unpaid again. Choose the cheapest level
      that is correct.
    hint: *hint
    solved: Both nodes had the write before the cut, so the cheapest level was correct.
    story:
      - {do: put, client: Ada}
      - {do: get, client: Bob}
      - {do: cut, nodes: [n2]}
      - {do: get, client: Ada}
      - {do: get, client: Bob}
