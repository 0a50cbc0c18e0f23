version: 1.0.0
title: Where did my write go?
description: >-
  A leader is cut off with a write in its log, and the client gets no response. The Raft logs show why such a
  write is lost in one run, and survives in the next.
tags: [cp, raft, log, partition, unknown]
remember: >-
  A write without a response may be in a log, but not committed. Until a leader commits it, a later leader can
  overwrite it, even if a majority has it. The client cannot tell which will happen.
reach: Ada and Eve always reach n1, and Bob n2. They try no other node.
sources:
  - title: Diego Ongaro and John Ousterhout, In Search of an Understandable Consensus Algorithm (2014)
    url: https://raft.github.io/raft.pdf
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: auction, mode: cp}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {within: 30s}, tolerance: true}
    - {converged: auction, tolerance: true}
method:
  # These bids fill the part of the logs that is shown.
  - transfer-leader: {keyspace: auction, to: n1}
  - put: {client: Eve, at: n1, key: auction/bid, value: Eve 10, timeout: 10s}
  - put: {client: Eve, at: n1, key: auction/bid, value: Eve 20, timeout: 10s}
  - put: {client: Eve, at: n1, key: auction/bid, value: Eve 30, timeout: 10s}
  - put: {client: Eve, at: n1, key: auction/bid, value: Eve 40, timeout: 10s}
  - put: {client: Eve, at: n1, key: auction/bid, value: Eve 50, timeout: 10s}

  - clear: true
    say: >-
      Each election begins a new term. The leader n1 appends each write to its log, and sends it to the followers.
      An entry of the leader's own term is committed once a majority has it. Eve bids 60 in an auction.
    put: {client: Eve, at: n1, key: auction/bid, value: Eve 60, timeout: 10s}
    tolerance: {outcome: ok}
  - converged: auction
  - inside: auction/bid
    tolerance: {type: jsonpath, path: "$.*.log[?@.value == 'Eve 60' && @.committed == true]", count: 3}

  - clear: true
    predict:
      ask: >-
        A partition cuts n1 off. At this moment, Ada bids 70 there with compare-and-set (cas), and gets no
        response. Where is her write now?
      choices:
        - {text: in no log, if: {type: jsonpath, path: "$.*.log[?@.value == 'Ada 70']", count: 0}}
        - {text: "in the log of n1, not committed", if: {type: jsonpath, path: "$.n1.log[?@.value == 'Ada 70'].committed", expect: false}}
        - {text: "in the log of n1, committed", if: {type: jsonpath, path: "$.n1.log[?@.value == 'Ada 70'].committed", expect: true}}
      answer: in the log of n1, not committed
      why: >-
        n1 appended it, but one copy is no majority. Then n1 stepped down. As a pre-candidate it asks whether the
        others would vote for it. No node grants this pre-vote, so it begins no new term.
    transfer-leader: {keyspace: auction, to: n1}
  - partition: "n1|n2,n3"
  # Ada gives up before n1 steps down. Otherwise n1 would pass her request on, and the heal would deliver it.
  - cas: {client: Ada, at: n1, key: auction/bid, expect: Eve 60, value: Ada 70, timeout: 200ms}
  - leader: {keyspace: auction, among: [n2, n3], within: 30s}
  - inside: auction/bid
    pauses: {before: 1s}
    tolerance: {type: jsonpath, path: "$.*.log[?@.value == 'Ada 70']", count: 1}

  - say: >-
      Meanwhile n2 and n3 have elected a leader for a new term. It never got Ada's entry, and has put another
      one at the same index. Now Bob bids 65, and these two nodes commit his entry.
    cas: {client: Bob, at: n2, key: auction/bid, expect: Eve 60, value: Bob 65, timeout: 10s}
    tolerance: {outcome: ok}
  - inside: auction/bid
    pauses: {before: 500ms}
    tolerance: {type: jsonpath, path: "$.*.log[?@.value == 'Bob 65']", count: 2}

  - predict:
      ask: The partition heals, and Ada reads the bid. What has happened to her entry?
      choices:
        - {text: it was committed after Bob's, if: {value: Ada 70}}
        - {text: it was overwritten, if: {value: Bob 65}}
      answer: it was overwritten
      why: >-
        Where two logs differ, that of the leader wins. n1 removed Ada's entry and copied the leader's entries.
        No guarantee is violated, because her write was never confirmed.
    heal: {}
  - converged: {keyspace: auction, within: 30s}
  - get: {client: Ada, at: n1, key: auction/bid, level: strong, timeout: 20s}
    tolerance: {value: Bob 65}
  - inside: auction/bid
    tolerance: {type: jsonpath, path: "$.*.log[?@.value == 'Bob 65' && @.committed == true]", count: 3}

  - clear: true
    say: >-
      A second run. n1 leads again, and is cut off just as Ada bids 75. Again she gets no response, and only n1 has
      her entry. But this time n3 and n2 crash, so nobody is elected.
    transfer-leader: {keyspace: auction, to: n1}
  - converged: auction
  - kill: n3
  - partition: "n1|n2,n3"
  - cas: {client: Ada, at: n1, key: auction/bid, expect: Bob 65, value: Ada 75, timeout: 200ms}
    tolerance: {outcome: unknown}
  # A partition only delays the append, as with TCP. The crash breaks the connection, and then n1 gives up.
  - kill: n2
  - inside: auction/bid
    pauses: {before: 3s}
    tolerance: {type: jsonpath, path: "$.*.log[?@.value == 'Ada 75'].committed", expect: false}

  - predict:
      ask: The partition heals, and n2 restarts without Ada's entry. Nothing else fails. What happens to the entry?
      choices:
        - {text: it is committed, if: {value: Ada 75}}
        - {text: it is overwritten, if: {value: Bob 65}}
      answer: it is committed
      why: >-
        n1 votes for no log that is behind its own, so only n1 can win. Then it sends Ada's entry to n2. That entry
        is from an older term, so it is committed only together with an entry of the new term.
    heal: {}
  - start: n2
  - leader: {keyspace: auction, among: [n1, n2], within: 30s}
  - get: {client: Ada, at: n1, key: auction/bid, level: strong, timeout: 20s}
    tolerance: {value: Ada 75}
  - inside: auction/bid
    pauses: {before: 500ms}
    tolerance: {type: jsonpath, path: "$.n1.log[?@.value == 'Ada 75' && @.committed == true]"}

  - say: >-
      n3 restarts and catches up. The commit saved Ada's entry, not the election. Had n1 crashed right after winning,
      n2 and n3 could still have overwritten it. Figure 8 of the Raft paper even loses an entry that a majority has.
    start: n3
  - {converged: {keyspace: auction, within: 30s}, tolerance: true}
  - inside: auction/bid
  - check: {claims: [linearizable, outcomes, raft, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
  - start: n2,n3
