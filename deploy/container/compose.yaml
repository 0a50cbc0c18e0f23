# Three nodes on one machine, without certificates. In the directory of an unpacked release for Linux,
# run these commands. After the first start, skip the one with first-start.yaml.
#
#   cd deploy/container
#   docker compose -f compose.yaml -f first-start.yaml up --build --detach --wait
#   docker compose up --detach --wait
#   docker compose exec n1 kvctl --seeds n1:7400 doctor
#
# The nodes of this file only ever join, so none starts a second cluster after it has lost its volume.

x-node: &node
  image: dialkv
  pull_policy: never # n1 builds the image
  environment:
    KV_LISTEN: ":7400"
    KV_GOSSIP: ":7401"
    KV_ADMIN: ":7402"
    KV_EXPECT: "3"
    KV_MEMORY: 512MiB # of each node
    KV_INSECURE: "true" # other machines can't reach the network of these containers
  healthcheck:
    test: [CMD, kvnode, --health]
    interval: 10s
    timeout: 6s
    start_period: 30s
  restart: unless-stopped # on-failure would not start the nodes after a reboot
  stop_grace_period: 60s # a node transfers its leaderships before it exits

services:
  n1:
    <<: *node
    build:
      context: ../..
      dockerfile: deploy/container/Containerfile
    command: [--id=n1, --advertise=n1, "--join=n2:7400,n3:7400"]
    volumes: ["n1:/var/lib/dialkv"]
  n2:
    <<: *node
    command: [--id=n2, --advertise=n2, "--join=n1:7400,n3:7400"]
    volumes: ["n2:/var/lib/dialkv"]
  n3:
    <<: *node
    command: [--id=n3, --advertise=n3, "--join=n1:7400,n2:7400"]
    volumes: ["n3:/var/lib/dialkv"]

volumes:
  n1:
  n2:
  n3:
