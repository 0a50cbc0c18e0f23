name: cheapest-cart
title: The cheapest level for a cart
task: Ada puts a book in her cart. Then her phone moves to a node that is cut off. She may get an error, but never her old cart. Choose the cheapest level that is correct.
hint: Whose write must Ada see? Does she need the writes of other people?
solved: Ada never saw her old cart. At each cheaper level, she did.
remember: Choose the weakest level that prevents the anomaly. A stronger level waits or fails more often.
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
variants:
  - task: >-
      Ada puts a book in her cart. Bob shares the cart and sees the book. Then his phone moves to a node that was
      cut off before Ada wrote. He may get an error, but never the empty cart again. Choose the cheapest level that
      is correct.
    hint: &hint Which node serves each read, and does it have the write? What has the reader written or read before?
    solved: Bob never saw the empty cart again. At each cheaper level, he did.
    clients: &clients [{name: Ada, node: n1}, {name: Bob, node: n2}]
    story:
      - {do: cut, nodes: [n3]}
      - {do: put, client: Ada}
      - {do: get, client: Bob}
      - {do: move, client: Bob, node: n3}
      - {do: get, client: Bob}
    goal:
      - keeps: monotonic-reads
  - task: >-
      Bob's node is cut off. Then Ada puts a book in the cart that they share, and calls Bob to tell him. He opens the
      cart for the first time. He may get an error, but never the empty cart. Choose the cheapest level that is correct.
    hint: *hint
    solved: Bob never saw the empty cart. At each cheaper level, he did.
    clients: *clients
    story:
      - {do: cut, nodes: [n2]}
      - {do: put, client: Ada}
      - {do: get, client: Bob}
    goal:
      - keeps: linearizable
  - task: >-
      Ada puts a book in her cart, and all nodes get the write. Then a node is cut off, and her phone moves to it. She
      may get an error, but never her old cart. Choose the cheapest level that is correct.
    hint: *hint
    solved: The node had the write before the cut, so Ada saw the book at the cheapest level.
    story:
      - {do: put, client: Ada}
      - {do: cut, nodes: [n3]}
      - {do: move, client: Ada, node: n3}
      - {do: get, client: Ada}
  - task: >-
      Ada puts a book in her cart. Bob shares the cart and sees the book. Then both move to a node that was cut off
      before Ada wrote. They may get an error, but neither may see the empty cart. Choose the cheapest level that is
      correct.
    hint: *hint
    solved: Neither Ada nor Bob saw the empty cart. At each cheaper level, at least one of them did.
    clients: *clients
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
