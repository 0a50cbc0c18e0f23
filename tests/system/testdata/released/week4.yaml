name: week4
version: 2
challenges:
  - stale-read
  - siblings
  - own-write
  - back-in-time
  - lost-write
  - unknown-outcome
  - stale-quorum
  - never-stale
  - cheapest-cart
  - cheapest-shop
