version: 1.0.0
title: Monotonic reads
description: >-
  Bob follows a football match. He reloads the page, another node responds, and the score goes backwards.
tags: [ap, session, monotonic]
remember: >-
  With monotonic reads, you never see an older value after a newer one. The value can still be out of
  date.
reach: >-
  A load balancer picks the node for each request, even one that is cut off. A client cannot try another.
sources:
  - title: Douglas Terry and others, Session Guarantees for Weakly Consistent Replicated Data (1994)
    url: https://doi.org/10.1109/PDIS.1994.331722
  - title: "Peter Bailis and others, Highly Available Transactions: Virtues and Limitations (2013)"
    url: https://doi.org/10.14778/2732232.2732237
cluster:
  nodes: 3
  keyspaces:
    - {name: match, mode: ap, conflict: lww}
steady-state-hypothesis:
  title: all nodes are ready, and all replicas agree
  probes:
    - {ready: {}, tolerance: true}
    - {converged: match, tolerance: true}
method:
  - say: >-
      Ada reports the score of a football match, and Bob follows it. Each time he reloads the page, a
      different node can respond. The match begins at 0-0.
    put: {client: Ada, at: n1, key: match/score, value: 0-0, w: all}
    tolerance: {outcome: ok}

  - say: A partition cuts n3 off. Then there is a goal. Ada writes 1-0 at n1, and Bob reads it there.
    isolate: n3
  - put: {client: Ada, at: n1, key: match/score, value: 1-0}
    tolerance: {outcome: ok}
  - get: {client: Bob, at: n1, key: match/score, level: eventual}
    tolerance: {value: 1-0}

  - predict:
      ask: Bob reloads the page. This time n3 serves it at level eventual. Which score does he see?
      choices:
        - {text: 1-0, if: {value: 1-0}}
        - {text: 0-0, if: {value: 0-0}}
        - {text: an error, if: {outcome: fail}}
      answer: 0-0
      why: >-
        n3 has missed the goal, and it does not know what Bob has seen before. For Bob, time goes
        backwards.
    get: {client: Bob, at: n3, key: match/score, level: eventual}
    tolerance: {value: 0-0}

  - say: >-
      The load balancer sent Bob to n1 and then to n3, although n3 is cut off from the other nodes.
      Monotonic reads is the guarantee that your next read is never older than your last one.
    check: {model: monotonic-reads}
    tolerance: {violated: true}

  - clear: true
    say: >-
      Bob now uses a session and level monotonic. His client keeps a token that records what he has
      read, and sends it with each read. There is a second goal, and Bob sees 2-0 at n1.
    put: {client: Ada, at: n1, key: match/score, value: 2-0}
    tolerance: {outcome: ok}
  - get: {session: Bob, at: n1, key: match/score, level: monotonic}
    tolerance: {value: 2-0}

  - predict:
      ask: Bob reloads, and his read goes to n3, which is still cut off. What does he see?
      choices:
        - {text: 2-0, if: {value: 2-0}}
        - {text: 0-0, if: {value: 0-0}}
        - {text: an error, if: {outcome: fail}}
      answer: an error
      why: >-
        The token tells n3 that Bob has seen a newer score. n3 cannot get that score from the other
        nodes, and Bob cannot choose another node.
    name: n3 does not return an older score
    get: {session: Bob, at: n3, key: match/score, level: monotonic, timeout: 1s}
    tolerance: {code: [SessionUnreachable, Unavailable]}

  - predict:
      ask: >-
        Carol has just opened the page and has read nothing yet. She reads at n3, also with level
        monotonic. What does she see?
      choices:
        - {text: 2-0, if: {value: 2-0}}
        - {text: 0-0, if: {value: 0-0}}
        - {text: an error, if: {outcome: fail}}
      answer: 0-0
      why: >-
        Monotonic does not mean up to date. The guarantee is only about her own earlier reads, and she has
        none.
    get: {session: Carol, at: n3, key: match/score, level: monotonic}
    tolerance: {value: 0-0}

  - say: >-
      The partition heals. Bob's score never went backwards, but he got an error. That is a choice of
      dialkv. A store that hides each write until all nodes have it can always respond, with older scores.
    heal: {}
  - get: {session: Bob, at: n3, key: match/score, level: monotonic, timeout: 10s}
    tolerance: {value: 2-0}
  - check: {model: monotonic-reads}
    tolerance: {violated: false}
  - check: {claims: [monotonic-reads, levels, convergence], dump: true}
    tolerance: {verdict: pass}
rollbacks:
  - heal
