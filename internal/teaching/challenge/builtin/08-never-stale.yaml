name: never-stale
title: Impossible at strong
task: A strong read is never stale. Show the price of this. Let Ada write a value that Bob's node does not get, and let Bob read. Then let Bob read Ada's value.
hint: Try the steps that gave you a stale read. What must change before Bob's node can serve the read?
solved: Bob's node refused to answer while it was cut off. It never returned an old value, and the history is linearizable.
remember: This is CAP. During a partition, a node cannot both serve every read and stay linearizable.
keyspace: {name: seats, mode: cp}
keys:
  - {name: seats/12A, values: [free, reserved, sold, boarded]}
clients:
  - {name: Ada, node: n1}
  - {name: Bob, node: n3}
allow: [put, get, cut, heal]
levels: [strong]
setup:
  - {do: put, client: Ada}
goal:
  - put: {client: Ada}
    missing: No new write of Ada is acknowledged yet.
  - get: {client: Bob, outcome: fail, behind: true}
    missing: Ada has written. Now Bob must read at a node that has not got her latest write.
  - get: {client: Bob, returns: new}
    missing: Bob's node refused the read. Now let Bob read Ada's value.
  - keeps: linearizable
max_actions: 5
