name: lost-write
title: A lost write
task: Make the store lose a write that it has acknowledged. Then show the loss with a read.
hint: Both sides of a partition accept writes. After the heal, only the last write stays.
remember: Last-writer-wins keeps one of two concurrent writes. It drops the other one without an error.
keyspace: {name: notes, mode: ap, conflict: lww}
keys:
  - {name: notes/trip, values: [Rome, Oslo, Lima, Cairo, Tokyo]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [eventual]
setup:
  - {do: put, client: Ada}
goal:
  - violates: no-lost-writes
    missing: No read has shown a lost write yet.
