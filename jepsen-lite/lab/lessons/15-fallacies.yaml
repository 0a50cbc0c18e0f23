version: 1.0.0
title: The eight fallacies, one scene each
description: >-
  Eight things that many people wrongly believe about networks. For seven of them, the lesson
  shows a moment in which the belief is false. It cannot show the one about security.
tags: [network, client, latency]
remember: >-
  The network fails, delays, costs and changes, and a program must be written for that.
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: bank, mode: cp}
    - {name: cart, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: everybody serves, and all replicas agree
  probes:
    - name: all nodes ready
      ready: {within: 30s}
      tolerance: true
    - name: bank agrees
      converged: bank
      tolerance: true
    - name: cart agrees
      converged: cart
      tolerance: true
method:
  - name: n2 leads bank
    transfer-leader: {keyspace: bank, to: n2}
  - name: a first deposit
    incr: {at: n1, key: bank/ada, by: 1, session: ada}
    tolerance: {value: "1"}
  - say: "One: the network is reliable. Messages from n2 to n1 are now lost. n2 can carry out a request, but its answer does not reach n1."
    name: answers are lost
    cut: "n2->n1"
  - predict:
      ask: Ada has 1. She deposits 10 at n1. Her client gets no answer and sends the deposit again. What is her balance?
      choices: ["11", "21", "1"]
      answer: "11"
      why: Each write has a number, which the group remembers. A repeated write is not applied again. It gets the answer of the first one.
    name: a deposit
    incr: {at: n1, key: bank/ada, by: 10, session: ada, timeout: 20s}
    background: true
  - name: answers arrive
    heal: {}
    pauses: {before: 2}
  - name: a deposit is made once
    await: {activity: a deposit, within: 20s}
    tolerance: {value: "11"}
  - say: "Two: latency is zero. Messages between n2 and the other nodes now take 50 ms, so a round trip takes 100 ms. A strong read at n1 needs two: one to the leader n2, and one from there to a majority."
    name: n2 moves away
    delay: {links: "n1,n3<->n2", by: 50ms}
  - name: a strong read takes two round trips
    get: {at: n1, key: bank/ada, level: strong, timeout: 10s}
    tolerance: {value: "11", took_ms: [200, 10000]}
  - name: n2 is near again
    heal: {}
  - say: "Three: bandwidth is infinite. The links of n3 now carry 200 KB per second, and a picture has 100 KB."
    name: n3's links are slow
    narrow: {links: "n1,n2<->n3", rate: 200000}
  - name: a word gets through
    put: {at: n1, key: cart/word, value: tea, w: all, timeout: 10s}
    tolerance: {outcome: ok}
  - name: a picture takes its time
    put: {at: n1, key: cart/picture, value: of a teapot, size: 100000, w: all, timeout: 20s}
    tolerance: {outcome: ok, took_ms: [400, 20000]}
  - name: the way is wide again
    heal: {}
  - say: "Four: the network is secure. This lesson cannot show who is listening. Five: the topology does not change. Now a node stops, and later it comes back."
    name: n3 dies
    kill: n3
  - name: its clients go elsewhere
    put: {key: cart/ada, value: tea, timeout: 10s}
    tolerance: {outcome: ok}
  - name: n3 is back
    restart: n3
  - say: "Six: there is one administrator. One administrator makes n1 the leader, while another still believes that n2 leads."
    name: somebody else moves the lead
    transfer-leader: {keyspace: bank, to: n1}
  - name: nobody has to know
    put: {at: n3, key: bank/bob, value: "5", timeout: 10s}
    tolerance: {outcome: ok, node: n1}
  - say: "Seven: transport costs nothing. In fact, every request costs computing time at both ends, and traffic between regions costs money. Two hundred callers in one program read the same word, and each sends a request of its own."
    name: each caller sends a request
    crowd: {key: cart/word, level: eventual, callers: 200, plain: true}
    tolerance: {served: 200, requests: [200, 10000]}
  - say: They read it again. Now they share the requests that are already in progress, and get the same answer for a fraction of the cost.
    name: callers share requests
    crowd: {key: cart/word, level: eventual, callers: 200}
    tolerance: {served: 200, requests: [1, 100]}
  - say: "Eight: the network is homogeneous. In fact, it mixes equipment and protocols of many kinds and ages. Here, n2 has an old disk, on which each write takes a second longer, and its links are narrow."
    name: n2 has an old disk
    slow-disk: {node: n2, by: 1s}
  - name: n2 has narrow links
    narrow: {links: "n1,n3<->n2", rate: 200000}
  - predict:
      ask: n1 leads bank. A client at n3 writes to bank. Does the write wait for n2?
      choices: ["yes", "no"]
      answer: "no"
      why: n1 and n3 are a majority, and both have a fast disk. A program that expects all nodes to be as fast as n2, or as n1, would wait too long or not long enough.
    name: a client at n3 is served
    put: {at: n3, key: bank/bob, value: "6", timeout: 20s}
    tolerance: {outcome: ok, took_ms: [0, 999]}
  - name: n2 has a new disk
    slow-disk: {node: n2, by: 0s}
  - name: heal
    heal: {}
  - name: the checkers agree
    check: {claims: [linearizable, exactly-once, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - name: the disk at the end
    slow-disk: {node: n2, by: 0s}
  - name: heal at the end
    heal: {}
  - name: everybody runs at the end
    start: n3
