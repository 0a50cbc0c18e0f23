package workload

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// redisKeyspace is a keyspace behind the Redis protocol of one node.
type redisKeyspace struct {
	conn      *conn
	name      string
	level     string // of reads; strong if empty
	userToken string
}

// send sends a step of register or list-append, as step.send does.
func (k redisKeyspace) send(ctx context.Context, s step) (history.Answer, observation) {
	if err := k.open(ctx); err != nil {
		return answer(store.Proof{}, err), observation{}
	}
	var r redisReply
	var err error
	switch s.kind {
	case history.Get:
		if r, err = k.get(ctx, s); err == nil {
			return r.seen(nil)
		}
	case history.CAS:
		return k.swap(ctx, s)
	case history.Txn:
		return retryConflicts(func() history.Answer { return k.append(ctx, s.lists) }), observation{}
	case history.Put:
		_, err = k.call(ctx, '+', "SET", s.key, s.value)
	case history.Delete:
		_, err = k.call(ctx, ':', "DEL", s.key)
	case history.Incr:
		r, err = k.call(ctx, ':', "INCRBY", s.key, strconv.FormatInt(s.delta, 10))
	default:
		err = &store.Error{Code: store.Unsupported, Msg: "the Redis protocol has no " + string(s.kind)}
	}
	a := answer(store.Proof{}, err)
	a.Value = r.text
	return a, observation{}
}

// groupName returns the name of the step's group. Answers do not tell it, and a restore may concern only some groups.
func (s step) groupName() string {
	key := s.key
	if s.lists != nil {
		gets, _ := s.lists.gets()
		key = gets[0].Key
	}
	return groupName(s.space, s.space.Shard(key))
}

// open identifies the user and selects the keyspace, unless the connection has done so.
func (k redisKeyspace) open(ctx context.Context) (err error) {
	if k.conn.keyspace == k.name {
		return nil
	}
	if k.userToken != "" {
		_, err = k.call(ctx, '+', "AUTH", k.userToken)
	}
	if err == nil {
		_, err = k.call(ctx, '+', "SELECT", k.name+":"+cmp.Or(k.level, "strong"))
	}
	if err == nil {
		k.conn.keyspace = k.name
	}
	return err
}

// get reads a key. If the step says so, it watches the key first, and leaves it watched.
func (k redisKeyspace) get(ctx context.Context, s step) (redisReply, error) {
	if !s.watched {
		return k.call(ctx, '$', "GET", s.key)
	}
	r, err := k.watch(ctx, s.key)
	if err == nil {
		k.conn.watched = s.key
	}
	return r, err
}

// swap does a cas with WATCH and EXEC. If the key changes in between, it begins again, so that a
// conflict shows the value that caused it.
func (k redisKeyspace) swap(ctx context.Context, s step) (history.Answer, observation) {
	put := []store.Step{{Key: s.key, Value: []byte(s.value)}}
	if s.watched && k.conn.watched == s.key { // the expected value was read after the WATCH
		k.conn.watched = ""
		if held, err := k.commit(ctx, put); held || err != nil {
			return answer(store.Proof{}, err), observation{}
		}
	}
	for {
		r, err := k.watch(ctx, s.key)
		if err != nil {
			return answer(store.Proof{}, err), observation{}
		}
		if r.null || r.text != s.expect {
			_, _ = k.call(ctx, '+', "UNWATCH") // an error closes the connection, which also ends the watch
			return r.seen(store.Conflict)
		}
		if held, err := k.commit(ctx, put); held || err != nil {
			return answer(store.Proof{}, err), observation{}
		}
	}
}

// append tries a transaction on lists once. EXEC confirms that the lists are still as they were read,
// also if nothing is written.
func (k redisKeyspace) append(ctx context.Context, a appending) history.Answer {
	gets, at := a.gets()
	var reads []store.StepResult
	for _, get := range gets {
		r, err := k.watch(ctx, get.Key)
		if err != nil {
			return answer(store.Proof{}, err)
		}
		reads = append(reads, store.StepResult{Found: !r.null, Value: []byte(r.text)})
	}
	change, seen := a.change(reads, at)
	held, err := k.commit(ctx, change.Then)
	if err == nil && !held {
		err = store.Conflict
	}
	out := answer(store.Proof{}, err)
	if err == nil {
		out.Steps, out.Held = seen, &held
	}
	return out
}

// watch watches a key and returns its value. It ends the watch of an earlier operation.
func (k redisKeyspace) watch(ctx context.Context, key string) (redisReply, error) {
	if k.conn.watched != "" {
		k.conn.watched = ""
		if _, err := k.call(ctx, '+', "UNWATCH"); err != nil {
			return redisReply{}, err
		}
	}
	if _, err := k.call(ctx, '+', "WATCH", key); err != nil {
		return redisReply{}, err
	}
	return k.call(ctx, '$', "GET", key)
}

// commit does the puts in one transaction. held is false if a watched key has changed.
func (k redisKeyspace) commit(ctx context.Context, puts []store.Step) (held bool, err error) {
	if _, err := k.call(ctx, '+', "MULTI"); err != nil {
		return false, err
	}
	for _, put := range puts {
		if _, err := k.call(ctx, '+', "SET", put.Key, string(put.Value)); err != nil {
			return false, err // unknown, if the answer is lost: a node that ignored MULTI has applied it
		}
	}
	r, err := k.call(ctx, '*', "EXEC")
	return err == nil && !r.null, err
}

// redisWrites has the commands that can change a key.
var redisWrites = map[string]bool{"SET": true, "DEL": true, "INCRBY": true, "EXEC": true}

// redisRefusals has the codes for the errors after which nothing was applied, by their first word. See
// docs/redis.md.
var redisRefusals = map[string]store.Code{
	"TRYAGAIN": store.Unavailable, "LOADING": store.Unavailable, "NOAUTH": store.Unauthenticated,
	"WRONGPASS": store.Unauthenticated, "NOPERM": store.Denied, "ERR": store.Invalid, "EXECABORT": store.Invalid,
	"OOM": store.QuotaExceeded,
}

// call sends a command whose reply must be of the given kind. After an error it closes the connection,
// so that no watch or transaction is left open.
func (k redisKeyspace) call(ctx context.Context, kind byte, args ...string) (r redisReply, err error) {
	request := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	write := redisWrites[args[0]]
	err = k.conn.exchange(ctx, request, write, func(in *bufio.Reader) (err error) {
		r, err = readRedis(in)
		return err
	})
	switch {
	case err != nil:
		return redisReply{}, err
	case r.kind == kind:
		return r, nil
	}
	k.conn.close()
	word, _, _ := strings.Cut(r.text, " ")
	if code, refused := redisRefusals[word]; refused && r.kind == '-' {
		return redisReply{}, &store.Error{Code: code, Msg: r.text}
	}
	return redisReply{}, unanswered(write, fmt.Errorf("%s returned %c%s", args[0], r.kind, r.text))
}

// redisReply is a reply in RESP2, without the elements of an array.
type redisReply struct {
	kind byte // the first byte
	text string
	null bool
}

// seen returns the answer of an operation that has read this value and ended with err.
func (r redisReply) seen(err error) (history.Answer, observation) {
	a, saw := answer(store.Proof{}, err), observation{known: true}
	if !r.null {
		saw.values = []string{r.text}
	}
	a.Found, a.Value, a.Values = new(!r.null), r.text, saw.values
	return a, saw
}

// readRedis reads a reply. An array that has an error in it is malformed, because a transaction must
// be applied as a whole.
func readRedis(in *bufio.Reader) (redisReply, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return redisReply{}, err
	}
	r := redisReply{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	if r.kind != '$' && r.kind != '*' {
		return r, nil
	}
	n, err := strconv.Atoi(r.text)
	r.text, r.null = "", n < 0
	switch {
	case err != nil || n > store.MaxValue:
		return r, fmt.Errorf("%.40q is not a valid length", line)
	case r.kind == '$' && !r.null:
		value := make([]byte, n+len("\r\n"))
		_, err = io.ReadFull(in, value)
		r.text = string(value[:n])
		return r, err
	}
	for range n {
		element, err := readRedis(in)
		if err != nil {
			return r, err
		}
		if element.kind == '-' {
			return r, fmt.Errorf("a command of a transaction failed: %s", element.text)
		}
	}
	return r, nil
}
