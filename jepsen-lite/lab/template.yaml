# An experiment for kvctl lab.
# kvctl lab verify FILE checks the file, kvctl lab run FILE runs the experiment.
version: 1.0.0
title: A node is cut off
description: A partition cuts one of three nodes off. Which side can still take orders?
tags: [example]
# One sentence, shown at the end.
remember: Only the side with a majority can read and write the latest value.

# Values for ${name} in the rest of the file. A value can come from an environment variable.
configuration:
  patience: 5s
  customer:
    type: env
    key: LAB_CUSTOMER
    default: ada

# The cluster for the experiment: its nodes are n1, n2 and so on, and its keyspaces have the
# options of kvctl keyspace create. An experiment that uses only the providers http and
# process needs no cluster.
cluster:
  nodes: 3
  keyspaces:
    - {name: orders, mode: cp}
    - {name: carts, mode: ap, conflict: lww}

# What is true while nothing is wrong. It is checked before the method and again after it.
steady-state-hypothesis:
  title: everybody serves
  probes:
    - name: all nodes ready
      ready: {within: "${patience}"}
      tolerance: true

method:
  # A step can say something, ask for a prediction and call a function, in this order. First the
  # fault, then the question about it.
  - say: The network is partitioned. n1 cannot reach n2 and n3.
    partition: n1|n2,n3            # a function with one required argument takes it alone
    pauses: {after: 1}             # seconds, or a duration such as 500ms
  - name: an order is written on the larger side
    put: {at: n2, key: "orders/${customer}", value: tea, client: Ada, timeout: 10s}
    tolerance: {outcome: ok}       # fields that the result must have
  - predict:                       # the answer is shown after the next step with a tolerance
      ask: Can the order be read from n1 at level strong?
      choices:                     # if ties a choice to the result, so that a wrong answer key fails
        - {text: "yes", if: {outcome: ok}}
        - {text: "no", if: {code: Unavailable}}
      answer: "no"
      why: n1 would have to ask a majority, which is two of three nodes, and it can reach none of the others.
    name: n1 rejects               # without a name, the call is shown
    get: {at: n1, key: "orders/${customer}", level: strong, client: Bob, timeout: 1s}
    tolerance: {code: Unavailable}
  - heal
  - name: the order is read
    get: {at: n1, key: "orders/${customer}", level: strong, client: Bob, timeout: 10s}
    # Other forms are a value, [minimum, maximum], a list of allowed values, or one with a type:
    # {type: regex, pattern: …}, {type: jsonpath, path: …}, {type: range, range: [0, 1]}.
    tolerance: {outcome: ok, value: tea, took_ms: [0, 10000]}
  # A model judges the operations since the last step with clear: true, whatever their levels.
  - check: {model: linearizable}
    tolerance: {violated: false}

# Steps that always run at the end, even if a step above failed.
rollbacks:
  - heal
