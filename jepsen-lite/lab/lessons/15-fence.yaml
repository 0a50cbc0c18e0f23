version: 1.0.0
title: Locks and fencing tokens
description: >-
  Ada takes a lock and is cut off. The lock expires, and Bob takes it. Then Ada comes back, and she
  still believes that she holds the lock.
tags: [cp, lock, lease, fence]
remember: A lock protects data only if the store checks the fencing token of every write.
reach: Ada reaches only n1, and Bob only n3. No fault separates a client from its node.
sources:
  - title: Martin Kleppmann, How to do distributed locking (2016)
    url: https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
cluster:
  nodes: 3
  keyspaces:
    - {name: jobs, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: jobs, tolerance: true}
method:
  - say: >-
      Ada takes a lock and writes. With the lock, she gets a number, the fencing token. She sends it
      with her write.
    transfer-leader: {keyspace: jobs, to: n2}
  - lock: {session: Ada, at: n1, keyspace: jobs, name: night, ttl: 2s}
    tolerance: {outcome: ok}
  - put: {session: Ada, at: n1, key: jobs/night, value: Ada 1, fence: night}
    tolerance: {outcome: ok}

  - say: >-
      n1 is cut off, so Ada cannot renew her lock. It expires after two seconds. Bob takes the lock,
      gets a higher token, and writes.
    isolate: n1
  - lock: {session: Bob, at: n3, keyspace: jobs, name: night, ttl: 10s, timeout: 20s}
    tolerance: {outcome: ok}
  - put: {session: Bob, at: n3, key: jobs/night, value: Bob 1, fence: night}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        The partition heals. Ada still believes that she holds the lock, and writes with her old token.
        What happens?
      choices:
        - {text: it replaces Bob's value, if: {outcome: ok}}
        - {text: it is rejected, if: {outcome: fail}}
      answer: it is rejected
      why: >-
        The store accepts a token only while its lock is held. Ada's lock has expired, so Bob's value
        stays.
    heal: {}
  - put: {session: Ada, at: n1, key: jobs/night, value: Ada 2, fence: night, timeout: 10s}
    tolerance: {outcome: fail, code: Conflict}
  - get: {client: Ada, at: n1, key: jobs/night}
    tolerance: {value: Bob 1}

  - predict:
      ask: Ada writes again, this time without a token. What happens?
      choices:
        - {text: it replaces Bob's value, if: {outcome: ok}}
        - {text: it is rejected, if: {outcome: fail}}
      answer: it replaces Bob's value
      why: A lock alone stops no write. The store checks only the writes that carry a token.
    put: {session: Ada, at: n1, key: jobs/night, value: Ada 3}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n3, key: jobs/night}
    tolerance: {value: Ada 3}
  - check: {claims: [linearizable, durability, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
