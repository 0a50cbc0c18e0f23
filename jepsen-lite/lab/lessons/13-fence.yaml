version: 1.0.0
title: The lock that two hold
description: >-
  Ada takes a lock and is cut off from the cluster. The lock expires, and Bob takes it and writes.
  Then Ada is connected again. She still believes that she holds the lock, so she writes too.
tags: [cp, lock, lease, fence]
remember: >-
  A lock protects data only if the store checks the fence of every write.
cluster:
  nodes: 3
  keyspaces:
    - {name: jobs, mode: cp}
steady-state-hypothesis:
  title: everybody serves
  probes:
    - name: all nodes ready
      ready: {}
      tolerance: true
    - name: jobs agree
      converged: jobs
      tolerance: true
method:
  - name: n2 leads jobs
    transfer-leader: {keyspace: jobs, to: n2}
  - name: Ada takes the lock by n1
    lock: {at: n1, keyspace: jobs, name: night, ttl: 2s, session: ada}
    tolerance: {outcome: ok}
  - name: she writes under it
    put: {at: n1, key: jobs/night, value: by Ada, fence: night, session: ada}
    tolerance: {outcome: ok}
  - say: n1 is cut off, so Ada can no longer renew her lock. It expires within two seconds.
    name: n1 alone
    isolate: n1
  - name: Bob gets the lock once it has run out
    lock: {at: n3, keyspace: jobs, name: night, ttl: 10s, session: bob, timeout: 20s}
    tolerance: {outcome: ok}
  - name: Bob writes under it
    put: {at: n3, key: jobs/night, value: by Bob, fence: night, session: bob}
    tolerance: {outcome: ok}
  - say: The network works again, and Ada still believes that she holds the lock.
    name: heal
    heal: {}
  - predict:
      ask: Ada writes, and her write carries the fence of her old lock. What happens?
      choices: [it overwrites Bob, it is refused]
      answer: it is refused
      why: Every holder of a lock gets a new fence, which is a higher number than the one before. The store accepts a write with a fence only while that lock is held.
    name: the old fence opens nothing
    put: {at: n1, key: jobs/night, value: by Ada again, fence: night, session: ada, timeout: 10s}
    tolerance: {outcome: fail, code: Conflict}
  - name: what Bob wrote is there
    get: {at: n1, key: jobs/night}
    tolerance: {value: by Bob}
  - predict:
      ask: What happens if Ada writes without a fence?
      choices: [it overwrites Bob, it is refused]
      answer: it overwrites Bob
      why: A lock alone does not prevent writes. Only writes with a fence are checked.
    name: without a fence nothing guards
    put: {at: n1, key: jobs/night, value: by Ada unfenced, session: ada}
    tolerance: {outcome: ok}
  - name: Bob's work is gone
    get: {at: n3, key: jobs/night}
    tolerance: {value: by Ada unfenced}
  - name: the checkers agree
    check: {claims: [linearizable, durability, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: heal at the end
    heal: {}
