# Lets n1 create the cluster. Use this file once: see compose.yaml.

services:
  n1:
    command: [--id=n1, --advertise=n1, --new-cluster]
