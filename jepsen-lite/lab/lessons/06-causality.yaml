version: 1.0.0
title: Causal consistency
description: Ada asks a question, and Bob replies. Can Carol see the reply without the question?
tags: [ap, cp, causal, session]
remember: >-
  With causal consistency, you never see an effect without its cause. A store can guarantee this and stay
  available during a partition, if each client stays with its node.
reach: Ada reaches only n1, Bob only n2, and Carol only n3. A node can pass a request on.
sources:
  - title: "Wyatt Lloyd and others, Don't Settle for Eventual: Scalable Causal Consistency for Wide-Area Storage with COPS (2011)"
    url: https://doi.org/10.1145/2043556.2043593
cluster:
  nodes: 3
  timing: production
  keyspaces:
    - {name: chat, mode: ap, conflict: lww}
    # Only the leader sends the writes of a cp keyspace, so n2 does not pass a question on to n3.
    - {name: questions, mode: cp}
    - {name: replies, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: chat, tolerance: true}
    - {converged: questions, tolerance: true}
    - {converged: replies, tolerance: true}
method:
  - transfer-leader: {keyspace: questions, to: n1}

  - clear: true
    say: >-
      Ada asks a question. Bob reads it and replies, so the question is a cause of the reply. Causal
      consistency guarantees that nobody sees the reply without the question. Here, the link between n1
      and n3 is cut.
    cut: "n1<->n3"

  - say: >-
      First, both are in one keyspace (a set of keys). dialkv copies its writes in order, so n2 passes
      on the question before the reply. Many stores do not. To see the problem in dialkv, we need two
      keyspaces.
    put: {client: Ada, at: n1, key: chat/question, value: "tea?", w: majority}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n2, key: chat/question, level: eventual}
    tolerance: {value: "tea?"}
  - put: {client: Bob, at: n2, key: chat/reply, value: later, w: all, timeout: 10s}
    tolerance: {outcome: ok}
  - get: {client: Carol, at: n3, key: chat/reply, level: eventual}
    tolerance: {value: later}
  - name: in one keyspace, the question arrives first
    get: {client: Carol, at: n3, key: chat/question, level: eventual}
    tolerance: {value: "tea?"}

  - clear: true
    say: >-
      Now questions and replies are in two keyspaces, which are copied separately. Only n1 sends out
      questions. Ada asks at n1. Bob reads her question at n2 and replies there.
    put: {client: Ada, at: n1, key: questions/1, value: "cake?", timeout: 10s}
    tolerance: {outcome: ok}
  # Bob waits until n2 has the question. A strong read would add four arrows to the diagram.
  - get: {client: Bob, at: n2, key: questions/1, level: eventual, until-found: 10s}
    pauses: {before: 1}
    tolerance: {value: "cake?"}
  - put: {client: Bob, at: n2, key: replies/1, value: "yes!", timeout: 10s}
    tolerance: {outcome: ok}
  - {converged: replies, tolerance: true}

  - predict:
      ask: >-
        Carol reads Bob's reply at n3. Then she reads the question there, with level eventual. What does
        she get?
      choices:
        - {text: the question, if: {found: true}}
        - {text: nothing, if: {found: false}}
        - {text: an error, if: {outcome: fail}}
      answer: nothing
      why: >-
        The reply has reached n3, but the question has not. The store does not know that the two belong
        together.
    get: {client: Carol, at: n3, key: replies/1, level: eventual}
  - get: {client: Carol, at: n3, key: questions/1, level: eventual}
    tolerance: {outcome: ok, found: false}

  - say: >-
      n2 sent its own write, the reply, to n3. But only the leader n1 sends out questions, and its link
      to n3 is cut. Carol has seen an effect without its cause.
    check: {model: causal}
    tolerance: {violated: true}

  - clear: true
    say: >-
      They try again, and now each of them uses a session. Bob's session records that he has read the
      question. When he replies, the store notes that the reply depends on the question.
    put: {session: Ada, at: n1, key: questions/2, value: "film?", timeout: 10s}
    tolerance: {outcome: ok}
  - get: {session: Bob, at: n2, key: questions/2, level: causal, until-found: 10s}
    pauses: {before: 1}
    tolerance: {value: "film?"}
  - put: {session: Bob, at: n2, key: replies/2, value: "no!", timeout: 10s}
    tolerance: {outcome: ok}
  - {converged: replies, tolerance: true}

  - predict:
      ask: >-
        Carol reads the reply at n3, and then the question, both with level causal. n3 does not have the
        question. What does she get?
      choices:
        - {text: the question, if: {found: true}}
        - {text: nothing, if: {found: false}}
        - {text: an error, if: {outcome: fail}}
      answer: the question
      why: >-
        With the reply, her session learns that it needs the question. n3 waits for it, but it does not
        arrive. So n3 passes her read on to n2, which has it.
    get: {session: Carol, at: n3, key: replies/2, level: causal}
  - name: with sessions, Carol gets the question
    get: {session: Carol, at: n3, key: questions/2, level: causal, timeout: 10s}
    tolerance: {value: "film?", node: n2}

  - say: >-
      The wait and the request to n2 are a choice of dialkv. The store COPS hides a reply until its
      question has arrived, so its reads stay local. Neither needs a majority. Now the link is repaired.
    check: {model: causal}
    tolerance: {violated: false}
  - heal
  - check: {claims: [causal, writes-follow-reads, convergence, durability], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
