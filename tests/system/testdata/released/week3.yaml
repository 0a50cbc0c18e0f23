name: week3
challenges:
  - stale-read
  - never-stale
  - cheapest-cart
  - no-quorum.yaml
