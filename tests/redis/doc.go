// Package redis sends the same commands and scripts to a node and to a real redis-server, and compares the
// replies. Where its tests tolerate a difference, docs/redis.md lists it.
package redis
