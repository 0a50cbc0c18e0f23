version: 1.0.0
title: One-way links and unknown outcomes
description: >-
  The leader can send messages but cannot receive any, so a write gets no response. What can the client do
  to find out, and is it safe to try again?
tags: [cp, partition, one-way, unknown]
remember: >-
  A write without a response can still take effect, even after your next read. Repeat it with the same
  request number, or use compare-and-set.
reach: Ada and Bob can reach every node, but each request goes only to the node in the story.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: accounts, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: accounts, tolerance: true}
method:
  - say: n1 is the leader. Ada's account has a balance of 10.
    transfer-leader: {keyspace: accounts, to: n1}
  - put: {client: Ada, at: n1, key: accounts/ada, value: "10"}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        Now all messages to n1 are lost, but messages from n1 still arrive. At this moment, Ada changes
        the balance to 20 at n1. What is the result?
      choices:
        - {text: done, if: {outcome: ok}}
        - {text: certainly not done, if: {outcome: fail}}
        - {text: unknown, if: {outcome: unknown}}
      answer: unknown
      why: The followers may have stored the write, but n1 cannot find out.
    transfer-leader: {keyspace: accounts, to: n1}
  - cut: "n2,n3->n1"
  - name: the write is not confirmed
    put: {client: Ada, at: n1, key: accounts/ada, value: "20", timeout: 1s}
    tolerance: {outcome: unknown}

  - say: >-
      n2 and n3 elect a new leader, and Ada reads at n2. If she gets 20, her write has taken effect. But
      would the old value prove that it has failed?
    leader: {keyspace: accounts, among: [n2, n3], within: 20s}
    tolerance: {type: regex, pattern: "^n[23]$"}
  - get: {client: Ada, at: n2, key: accounts/ada, level: strong, timeout: 10s}
    tolerance: {value: ["10", "20"]}

  - clear: true
    say: The links are repaired, and n1 is the leader again. Ada sets the balance to 30 at n3.
    heal: {}
  - transfer-leader: {keyspace: accounts, to: n1}
  - put: {client: Ada, at: n3, key: accounts/ada, value: "30", timeout: 20s}
    tolerance: {outcome: ok}

  - predict:
      ask: >-
        Messages from n3 now take four seconds. Ada writes 40 there, and gives up after a second. Her
        strong read at n1 returns 30. What does she read six seconds later?
      choices:
        - {text: "30", if: {value: "30"}}
        - {text: "40", if: {value: "40"}}
      answer: "40"
      why: Her write was still on its way. So a read of the old value does not prove that a write has failed.
    delay: {links: "n3->n1,n2", by: 4s}
  - put: {client: Ada, at: n3, key: accounts/ada, value: "40", timeout: 1s}
  # The read is in the background so that its tolerance can follow the one that answers the question.
  - name: the early read
    get: {client: Ada, at: n1, key: accounts/ada, level: strong, timeout: 10s}
    background: true
  - await: the early read
  - get: {client: Ada, at: n1, key: accounts/ada, level: strong, timeout: 10s}
    pauses: {before: 6s}
    tolerance: {value: "40"}
  - await: the early read
    tolerance: {value: "30"}

  - clear: true
    say: >-
      A late write can also replace a newer one. Compare-and-set (cas) prevents that: it writes only if
      the key still has the value that the client expects. The links are fast again, and Ada sets the
      balance to 50.
    heal: {}
  - put: {client: Ada, at: n3, key: accounts/ada, value: "50", timeout: 20s}
    tolerance: {outcome: ok}
  - {converged: {keyspace: accounts, within: 30s}, tolerance: true}

  - predict:
      ask: >-
        Ada changes 50 to 60 with cas at n3, which is slow again, and gets no response. Bob writes 70. Ada
        repeats her cas at n1, and then her first attempt arrives. What is the balance?
      choices:
        - {text: "60", if: {value: "60"}}
        - {text: "70", if: {value: "70"}}
      answer: "70"
      why: >-
        Both attempts expect 50, so both are rejected. Without Bob's write, exactly one of them would have
        succeeded. So Ada can repeat a cas until she gets a response.
    delay: {links: "n3->n1,n2", by: 4s}
  - name: the slow attempt
    cas: {client: Ada, at: n3, key: accounts/ada, expect: "50", value: "60", timeout: 1s}
    background: true
  - await: the slow attempt
  - put: {client: Bob, at: n1, key: accounts/ada, value: "70", timeout: 10s}
  - cas: {client: Ada, at: n1, key: accounts/ada, expect: "50", value: "60", timeout: 10s}
  - get: {client: Bob, at: n1, key: accounts/ada, level: strong, timeout: 10s}
    pauses: {before: 6s}
    tolerance: {value: "70"}
  - await: the slow attempt
    tolerance: {outcome: unknown}

  - say: >-
      The other safe way is a request number: the store applies each number only once. dialkv's client
      repeats a write with the same number until its timeout. A new call gets a new number, so it needs
      compare-and-set.
    heal: {}
  - check: {model: linearizable}
    tolerance: {violated: false}
  - check: {claims: [linearizable, outcomes, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
