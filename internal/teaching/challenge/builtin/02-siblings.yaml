name: siblings
title: Two siblings
task: Make one read return two values of the cart.
hint: A write replaces only the values that its client has seen. Let each client write without seeing the other write.
solved: Neither writer had seen the other value, so the store kept both.
remember: Two writes are concurrent if neither writer has seen the other write. Siblings keep both values.
keyspace: {name: carts, mode: ap, conflict: siblings}
keys:
  - {name: carts/7, values: [apple, pear, plum, melon]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [eventual]
goal:
  - get: {values: 2}
    missing: No read has returned two values yet.
