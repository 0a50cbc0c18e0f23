name: own-write
title: Miss your own write
task: Ada changes her photo. Make her read her old photo afterwards.
hint: Ada can move to another node. That node must not have her write yet.
remember: Level eventual does not guarantee that you see your own writes. Level read-your-writes does.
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
max_actions: 4
variants:
  - {}
  - task: Ada changes her photo. Make her read at a node that still has her old photo, and get an error instead of it.
    solved: The node did not have Ada's write, so it refused to answer.
    goal:
      - put: {client: Ada}
        missing: Ada has not changed her photo yet.
      - get: {client: Ada, outcome: fail, behind: true}
        missing: No node without the new photo has refused a read of Ada yet.
