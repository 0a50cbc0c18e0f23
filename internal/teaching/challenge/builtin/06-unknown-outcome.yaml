name: unknown-outcome
title: An unknown outcome
task: Make a write of Ada end with the outcome unknown. Then make Bob read the value of that write.
hint: With w = majority, a node stores the write and then waits for a second node. What if no other node responds?
solved: Ada got an error, but her write took effect, and Bob read it.
remember: Unknown does not mean failed. The write may still take effect.
keyspace: {name: payments, mode: ap, conflict: lww}
keys:
  - {name: payments/42, values: [open, paid, refunded, closed]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [eventual]
w: [local, majority]
setup:
  - {do: put, client: Ada}
goal:
  - put: {client: Ada, outcome: unknown}
    missing: No write of Ada has the outcome unknown yet.
  - get: {client: Bob, returns: new}
    missing: The outcome of Ada's write is unknown. Bob has not read its value yet.
max_actions: 4
