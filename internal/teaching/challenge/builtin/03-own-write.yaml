name: own-write
title: Miss your own write
task: Ada changes her photo. Make her read her old photo afterwards.
hint: Ada can move to another node. That node must not have her write yet.
remember: Level eventual does not promise that you see your own writes. Level read-your-writes does.
keyspace: {name: profiles, mode: ap, conflict: lww}
keys:
  - {name: profiles/ada, values: [cat, dog, fish, bird]}
clients:
  - {name: Ada, node: n1}
allow: [put, get, move, cut, heal]
levels: [eventual, read-your-writes]
setup:
  - {do: put, client: Ada}
goal:
  - violates: read-your-writes
    missing: Ada has not missed a write of her own yet.
