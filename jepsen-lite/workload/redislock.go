package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/redigo"
	"github.com/gomodule/redigo/redis"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// redisLocker is the workload lock for the Redis protocol. It takes, extends and releases locks with the
// library redsync, and abandons some, as a client does that has crashed. An extension is recorded as
// another lock by the holder.
type redisLocker struct {
	*process
	space  *shard.Keyspace
	prefix string
	node   string                 // of the present operation
	pools  map[string]*redis.Pool // by node
	held   *redsync.Mutex         // nil if it holds no lock
}

func newRedisLocker(p *process, space *shard.Keyspace, prefix string) *redisLocker {
	return &redisLocker{process: p, space: space, prefix: prefix, pools: map[string]*redis.Pool{}}
}

// Percentages of what a holder does next. Otherwise it releases its lock.
const (
	abandonPercent = 5
	extendPercent  = 45
)

// operate does one operation, and records it.
func (l *redisLocker) operate(ctx context.Context) error {
	n := l.rng.IntN(100)
	switch mutex := l.held; {
	case mutex == nil || n < abandonPercent:
		name := fmt.Sprintf("%s%d", l.prefix, l.rng.IntN(locks))
		mutex = redsync.New(redigo.NewPool(l)).NewMutex(name, redsync.WithExpiry(lockTTL), redsync.WithTimeoutFactor(0.5))
		if l.held = nil; l.record(history.Lock, name, func() (bool, error) { return true, mutex.TryLockContext(ctx) }) {
			l.held = mutex
		}
	case n < abandonPercent+extendPercent:
		if !l.record(history.Lock, mutex.Name(), func() (bool, error) { return mutex.ExtendContext(ctx) }) {
			l.held = nil
		}
	default:
		l.held = nil
		l.record(history.Unlock, mutex.Name(), func() (bool, error) { return mutex.UnlockContext(ctx) })
	}
	return nil
}

// record makes a call of the library at the next node, and reports whether it succeeded.
func (l *redisLocker) record(kind history.Kind, name string, call func() (bool, error)) bool {
	s := step{kind: kind, space: l.space, key: name}
	if kind == history.Lock {
		s.ttl = lockTTL
	}
	l.node = l.chooseNode()
	id := l.invokeAt(l.node, s.call())
	a := answer(store.Proof{}, lockError(call()))
	a.Group = s.groupName()
	l.complete(id, a)
	return a.Outcome == store.OK
}

// lockError converts a result of the library to an error of the store.
func lockError(ok bool, err error) error {
	if ok && err == nil {
		return nil
	}
	if _, taken := errors.AsType[*redsync.ErrTaken](err); taken || errors.Is(err, redsync.ErrLockAlreadyExpired) {
		return store.Conflict
	}
	if reply, replied := errors.AsType[redis.Error](err); replied {
		word, _, _ := strings.Cut(reply.Error(), " ")
		if code, refused := redisRefusals[word]; refused {
			return &store.Error{Code: code, Msg: reply.Error()}
		}
	}
	return &store.Error{Code: store.Unknown, Cause: err}
}

// Get implements redigo.Pool.
func (l *redisLocker) Get() redis.Conn { return l.pool().Get() }

// GetContext implements redigo.Pool.
func (l *redisLocker) GetContext(ctx context.Context) (redis.Conn, error) {
	return l.pool().GetContext(ctx)
}

// pool returns the connections to the node of the present operation.
func (l *redisLocker) pool() *redis.Pool {
	node := l.node
	if l.pools[node] == nil {
		l.pools[node] = &redis.Pool{MaxIdle: 1, DialContext: func(ctx context.Context) (redis.Conn, error) { return l.dial(ctx, node) }}
		l.closers = append(l.closers, l.pools[node])
	}
	return l.pools[node]
}

func (l *redisLocker) dial(ctx context.Context, node string) (redis.Conn, error) {
	timeout := l.timeout + answerTime
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := redis.DialContext(ctx, "tcp", node, redis.DialPassword(l.userToken), redis.DialReadTimeout(timeout), redis.DialWriteTimeout(timeout),
		redis.DialContextFunc(func(ctx context.Context, _, _ string) (net.Conn, error) { return l.protocols().DialRedis(ctx, node) }))
	if err != nil {
		return nil, err
	}
	if _, err := c.Do("SELECT", l.space.Name); err != nil {
		_ = c.Close() // err says more
		return nil, err
	}
	return c, nil
}
