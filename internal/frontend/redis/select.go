package redis

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/txn"
	"github.com/dialkv/dialkv/store"
)

// refusedSelect is a SELECT of a number that has failed.
type refusedSelect struct {
	number string
	cause  string // the answer
}

// selectKeyspace is SELECT.
func (k *call) selectKeyspace() error {
	if err := k.useKeyspace(string(k.args[1])); err != nil {
		return err
	}
	k.out.ok()
	return nil
}

// noteRefusal deselects the keyspace of the connection if the failed command is a SELECT of a number. Some
// libraries ignore that error, and their commands must not reach the keys of another database.
func (k *call) noteRefusal(err error) {
	if k.name != "select" || len(k.args) < 2 {
		return
	}
	if name, _, _ := strings.Cut(string(k.args[1]), ":"); strings.Trim(name, "+-0123456789") == "" {
		k.conn.target = target{session: k.conn.session}
		k.conn.refused = &refusedSelect{clip(k.args[1]), errorText(err)}
	}
}

// needKeyspace selects database 0 if the connection has no keyspace yet. It returns an error after a refused SELECT.
func (k *call) needKeyspace() error {
	switch r := k.conn.refused; {
	case k.keyspace != nil:
		if policy, err := k.keyspace.Policy(k.ctx); err == nil { // a conversion changes it; the command reports an error
			k.policy = policy
		}
		return nil
	case r == nil:
		return k.useKeyspace("0")
	default:
		kind, _, _ := strings.Cut(r.cause, " ")
		// Libraries repeat their SELECT only on a new connection. INFO is answered without a keyspace.
		k.conn.quit = k.name != "info" && (kind == "LOADING" || kind == "TRYAGAIN")
		return refusal("ERR no database is selected, because SELECT " + r.number + " was rejected: " + r.cause)
	}
}

// useKeyspace makes later commands use a keyspace at a level, given as NAME or NAME:LEVEL. The name 0
// stands for database 0. The connection keeps its session.
func (k *call) useKeyspace(text string) error {
	selected, levelText, _ := strings.Cut(text, ":")
	level, bound, err := store.ParseLevelBound(levelText)
	if err != nil {
		return err
	}
	name, err := k.server.keyspaceOf(selected)
	if err != nil {
		return err
	}
	cluster := k.server.cfg.Client()
	keyspace := cluster.Keyspace(name)
	policy, err := keyspace.Policy(k.ctx)
	if err != nil {
		return txn.AsRead(err)
	}
	at := client.At(level)
	if level == store.Bounded {
		at = client.Bounded(bound)
	}
	session := k.conn.session
	if session == nil {
		session = cluster.NewSession()
	}
	k.conn.target = target{cluster: cluster, keyspace: keyspace, policy: policy, at: at}.withSession(session)
	k.target, k.conn.refused = k.conn.target, nil
	k.conn.database, _ = strconv.Atoi(selected) // 0 for a name
	return nil
}

// keyspaceOf returns the name of the keyspace that a client selects by a name or a number.
func (s *Server) keyspaceOf(selected string) (string, error) {
	if selected != "0" {
		return selected, contract.CheckName("keyspace", selected)
	}
	if name := cmp.Or(s.cfg.Keyspace, s.cfg.DefaultKeyspace()); name != "" {
		return name, nil
	}
	return "", &store.Error{
		Code: store.NoSuchKeyspace, Msg: "no keyspace is database 0",
		Try: "SELECT NAME, or kvnode --redis-keyspace NAME on all nodes; in a new cluster, kvctl keyspace create NAME --mode cp",
	}
}

// withSession returns the target with another session.
func (t target) withSession(s *client.Session) target {
	t.session = s
	t.writes = []client.Option{client.In(t.session)}
	t.reads = []client.Option{client.In(t.session), t.at}
	return t
}
