# Settings of the node that dialkv.service runs. Each key is a flag of kvnode: see docs/configuration.md.
# kvnode --config /etc/dialkv/dialkv.yaml --print-config shows what is in effect.

id: n1 # never used before with another data directory
data: /var/lib/dialkv

listen: 10.0.0.1:7400
gossip: 10.0.0.1:7401
admin: 127.0.0.1:7402 # health and metrics

# memory: 4GiB # the default is a quarter of the machine's, up to 2GiB

certs: /etc/dialkv/certs # kvctl cert node n1 writes it; the user dialkv must own it and its files

# The other nodes. To bootstrap, start the first node once with new-cluster instead, and then restore join.
# Without join, a node that has lost its data directory starts a second cluster.
join: [10.0.0.2:7400, 10.0.0.3:7400]
# new-cluster: true
