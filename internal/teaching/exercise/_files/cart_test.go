package exercise_test

import (
	"context"
	_ "embed"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/store"

	exercise "cart"
)

//go:embed cart.go
var program string

// The store orders siblings by their nodes, in an order that differs from cluster to cluster. So the tests
// make each story with the nodes in every order.

func TestWithoutFaults(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		var visits []*visit
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			changes := choose(s, "changes", "-tea", "+tea +tea -tea", "+tea -tea +tea -tea +tea", "+tea -tea -tea +tea",
				"+team +steak +tea -tea", "+tea +team +steak -team", "+tea +milk -jam -milk")
			var steps []step
			for i, change := range strings.Fields(changes) {
				steps = append(steps, step{order[i%2], change})
			}
			visits = append(visits, shops.visit(s, steps))
		}
		for i, user := range []string{"ada", "adam", "dam"} { // one name is part of another
			v := shops.visit(newStory(t), stepsAt("n1", "+m"+word(i)))
			v.user, visits = user, append(visits, v)
		}
		shops.play(visits, whole)
	})
}

// The shortest stories with a conflict: during a cut, each of two shops makes one change.
func TestOneConflict(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		var visits []*visit
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			first := chooseChanges(s, "in the partition", order[0], "+tea", "-tea")
			second := chooseChanges(s, "later in the partition", order[1], "+tea", "-tea", "+milk")
			visits = append(visits, shops.visit(s, stepsAt(order[0], "+tea"), slices.Concat(first, second)))
		}
		shops.play(visits, whole, apart, whole)
	})
}

// The shops work apart for more than a minute, and meet again only after an hour. Afterwards all TTLs end.
func TestLongCut(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		var visits []*visit
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			early := chooseChanges(s, "early in the partition", order[0], "+tea", "-tea")
			late := slices.Concat(stepsAt(order[0], "+jam -rice"), chooseChanges(s, "late in the partition", order[1], "+milk", "-tea"))
			visits = append(visits, shops.visit(s, stepsAt(order[0], "+tea"), early, late))
		}
		shops.play(visits, whole, apart)
		time.Sleep(65 * time.Second)
		shops.play(visits, apart)
		shops.shutDown(visits, 65*time.Minute)
		shops.play(visits, whole)
		for _, v := range visits {
			v.story.add("store", "ENDS all TTLs, as after a long time")
		}
		deleteKeys(visits[0].story, shops.carts["n1"], expires)
		shops.play(visits, whole)
	})
}

// Two shops change a cart during a cut.
func TestOneCut(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		sequences := []string{"", "+tea", "-tea", "+milk", "+tea -tea", "-tea +tea", "+tea +tea -tea"}
		var visits []*visit
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			before := chooseChanges(s, "before the partition", order[0], "", "+tea", "+tea -tea")
			first := chooseChanges(s, "in the partition", order[0], sequences[1:]...)
			second := chooseChanges(s, "later in the partition", order[1], sequences...)
			visits = append(visits, shops.visit(s, before, slices.Concat(first, second)))
		}
		shops.play(visits, whole, apart, whole)
	})
}

// A first cut leaves siblings. Two shops change the cart during a second cut, or only read it.
func TestTwoCuts(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		var visits []*visit
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			cut := func(when string, first, second []string) []step {
				return slices.Concat(chooseChanges(s, when, order[0], first...), chooseChanges(s, when, order[1], second...))
			}
			first := cut("in the first partition", []string{"+tea", "-tea"}, []string{"+tea", "-tea", "+milk"})
			second := cut("in the second partition", []string{"", "+tea", "-tea", "+jam", "-milk"}, []string{"", "-tea", "+rice"})
			visits = append(visits, shops.visit(s, stepsAt(order[0], "+tea"), first, nil, second))
		}
		shops.play(visits, whole, apart, whole, apart, whole)
	})
}

// Three shops change a cart during a cut. Two of them meet before the third is back.
func TestThreeShops(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		for _, order := range triples {
			var visits []*visit
			for s := range allStories(t) {
				s.noteChoice("nodes", order)
				var cut []step
				for i, item := range []string{"milk", "jam", "rice"} {
					cut = append(cut, chooseChanges(s, "in the partition", order[i], "+"+item, "-tea")...)
				}
				meeting := chooseChanges(s, "after two have met", order[0], "", "+salt", "+tea")
				visits = append(visits, shops.visit(s, stepsAt(order[0], "+tea"), cut, meeting))
			}
			shops.play(visits, whole, apart, without(order[2]), whole)
		}
	})
}

// A shop pauses between two of its calls, and a change of another item reaches its node meanwhile. The rules
// also hold during the pause.
func TestShopPauses(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			v := shops.visit(s, stepsAt(order[0], "+tea +milk +salt -salt"))
			shops.play([]*visit{v}, whole)
			slow := step{order[0], choose(s, "the paused change", "+jam", "+tea", "-tea", "-salt")}
			s.add(slow.node, "%s begins", v.describe(slow))
			v.unfinished = &slow
			err := v.withPause(slow.node, func(carts *client.Keyspace) error { return v.call(carts, slow) }, func() {
				v.change(chooseChanges(s, "meanwhile", order[1], "+rice", "-milk")[0])
			})
			v.unfinished = nil
			v.record(slow, err)
			shops.play([]*visit{v}, whole)
		}
	})
}

// A shop pauses between two calls of Items, while the cart has siblings. Items may miss the change that is made
// meanwhile, but must not undo it.
func TestItemsPauses(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		for s := range allStories(t) {
			order := choose(s, "nodes", pairs...)
			v := shops.visit(s, []step{{order[0], "+tea"}, {order[1], "+milk"}})
			shops.play([]*visit{v}, apart)
			shops.setNetwork([]*visit{v}, whole)
			shops.exchange([]*visit{v})
			s.add(order[0], "Items(%s) begins", v.user)
			var got []string
			before := v.expected(order[0])
			err := v.withPause(order[0], func(carts *client.Keyspace) (err error) {
				got, err = v.items(carts)
				return err
			}, func() { v.change(chooseChanges(s, "meanwhile", order[1], "+rice", "+tea", "-milk")[0]) })
			v.compare(order[0], got, err, before)
			shops.play([]*visit{v}, whole)
		}
	})
}

// A cart gets more changes than a key can have siblings, and more items than a scan has in its first page.
func TestLargeCarts(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		var many []step
		for i := range 260 {
			many = append(many, step{"n1", "+" + word(i)})
		}
		shops.play([]*visit{
			shops.visit(newStory(t), many),
			shops.visit(newStory(t), stepsAt("n1", strings.Repeat("+tea ", 70)+strings.Repeat("-tea +tea ", 70)+"-tea")),
		}, apart, whole)
	})
}

// Users add and remove items in a fixed random order, while the cuts change.
func TestRandomShopping(t *testing.T) {
	test(t, func(t *testing.T) {
		shops := startShops(t)
		changes := []string{"+tea", "-tea", "+milk", "-milk"}
		for _, order := range triples {
			networks := []string{without(order[0]), apart, without(order[1]), without(order[2]), whole}
			random := rand.New(rand.NewPCG(1, 2))
			var visits []*visit
			for range 8 {
				rounds := make([][]step, len(networks))
				for i := range 3 * len(networks) {
					rounds[i/3] = append(rounds[i/3], step{order[random.IntN(3)], changes[random.IntN(len(changes))]})
				}
				visits = append(visits, shops.visit(newStory(t), rounds...))
			}
			shops.play(visits, networks...)
		}
	})
}

const patience = 2 * time.Second // for a call of the program

var (
	nodes   = []string{"n1", "n2", "n3"}
	pairs   = [][]string{{"n1", "n2"}, {"n2", "n1"}}
	triples = [][]string{
		{"n1", "n2", "n3"}, {"n1", "n3", "n2"}, {"n2", "n1", "n3"}, {"n2", "n3", "n1"}, {"n3", "n1", "n2"}, {"n3", "n2", "n1"},
	}
)

// States of the network. A bar separates the sides of a cut.
const whole, apart = "n1,n2,n3", "n1|n2|n3"

// without returns the network in which one node is cut off.
func without(node string) string {
	return node + "|" + strings.Join(slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return n == node }), ",")
}

// step is a call at a node. The change "+tea" adds tea, and "-tea" removes it.
type step struct{ node, change string }

func (s step) isAdd() bool  { return s.change[0] == '+' }
func (s step) item() string { return s.change[1:] }

// stepsAt returns the steps that make some changes at one node.
func stepsAt(node, changes string) (steps []step) {
	for change := range strings.FieldsSeq(changes) {
		steps = append(steps, step{node, change})
	}
	return steps
}

func chooseChanges(s *story, when, node string, options ...string) []step {
	changes := options[s.decide(len(options)).taken%len(options)]
	s.noteChoice(when+", at "+node, "["+changes+"]")
	return stepsAt(node, changes)
}

// word returns a different word for each number below 26³.
func word(n int) string {
	return string([]byte{'a' + byte(n/676), 'a' + byte(n/26%26), 'a' + byte(n%26)})
}

// shops is a cluster with a shop at each node.
type shops struct {
	t       *testing.T
	cluster *clienttest.Cluster
	carts   map[string]*client.Keyspace // by node
	network string
	users   int
}

func startShops(t *testing.T) *shops {
	s := &shops{t: t, cluster: clienttest.Start(t, clienttest.Config{}), carts: map[string]*client.Keyspace{}, network: whole}
	s.cluster.Create(clienttest.Keyspace{Name: "carts", Mode: store.AP, Policy: store.Siblings})
	s.cluster.Settle()
	for _, node := range nodes {
		s.carts[node] = s.cluster.At(node).Keyspace("carts")
	}
	return s
}

// shutDown stops all nodes for a time, and starts them again without a cut. Idle nodes would make that time slow.
func (s *shops) shutDown(visits []*visit, length time.Duration) {
	for _, node := range nodes {
		s.cluster.Stop(node)
	}
	for _, v := range visits {
		v.story.add("store", "is DOWN for %v", length)
	}
	time.Sleep(length)
	s.cluster.Heal()
	s.cluster.RestartAll()
}

// play makes the next round of all visits in each state of the network, and checks the carts after it. All
// visits share the cuts, because a cut takes longer than the calls.
func (s *shops) play(visits []*visit, networks ...string) {
	for _, network := range networks {
		s.setNetwork(visits, network)
		s.exchange(visits)
		for i, more := 0, true; more; i++ {
			more = false
			for _, v := range visits {
				if len(v.rounds) > 0 && i < len(v.rounds[0]) {
					v.change(v.rounds[0][i])
					more = true
				}
			}
			if more {
				s.exchange(visits)
			}
		}
		for _, v := range visits {
			v.rounds = v.rounds[min(1, len(v.rounds)):]
			for _, node := range v.shopsUsed {
				v.check(node)
			}
		}
		s.exchange(visits) // Items may write
	}
}

func (s *shops) setNetwork(visits []*visit, network string) {
	if network == s.network {
		return
	}
	text := "is PARTITIONED into " + network
	if s.network = network; network == whole {
		s.cluster.Heal()
		text = "is HEALED"
	} else {
		s.cluster.Cut(network)
	}
	for _, v := range visits {
		v.story.add("network", "%s", text)
	}
}

// exchange waits until the nodes on each side have each other's writes.
func (s *shops) exchange(visits []*visit) {
	for side := range strings.SplitSeq(s.network, "|") {
		members := strings.Split(side, ",")
		if len(members) == len(nodes) {
			s.cluster.Settle()
		} else if len(members) == 2 {
			s.flush(members[0], members[1])
			s.flush(members[1], members[0])
		}
		for _, v := range visits {
			for _, a := range v.adds {
				a.seen.spread(members)
				a.removed.spread(members)
			}
		}
	}
}

// flush waits until the writes of one node have reached another. They arrive in order, so it writes a key, and
// waits for that and for its deletion.
func (s *shops) flush(from, to string) {
	const key = "~flush"
	for _, deletion := range []error{nil, client.ErrDeleteKey} {
		_, err := s.carts[from].Update(s.t.Context(), key, func(client.Item) ([]byte, error) { return nil, deletion })
		if err != nil || !await(time.Minute, func() bool {
			item, err := s.carts[to].Get(s.t.Context(), key, client.At(store.Eventual))
			return err == nil && item.Found == (deletion == nil)
		}) {
			s.t.Fatalf("the writes of %s did not reach %s: %v", from, to, err)
		}
	}
}

// visit makes the calls of one user, and knows what the rules allow each shop to show.
type visit struct {
	shops      *shops
	story      *story
	user       string
	rounds     [][]step // that are still to be made
	shopsUsed  []string // the nodes at which the cart is checked
	adds       []add
	lines      map[string][]int // of the changes of each item
	unfinished *step            // a paused change, which may or may not have taken effect
}

// add is a call of Add. The item is in the cart at the nodes that have seen the call, and no Remove of it.
type add struct {
	item          string
	seen, removed nodeSet
}

type nodeSet map[string]bool

// spread adds all of the nodes if the set has one of them.
func (set nodeSet) spread(nodes []string) {
	if slices.ContainsFunc(nodes, func(node string) bool { return set[node] }) {
		for _, node := range nodes {
			set[node] = true
		}
	}
}

// visit returns the visit of a new user, with its steps in each round.
func (s *shops) visit(story *story, rounds ...[]step) *visit {
	s.users++
	v := &visit{shops: s, story: story, user: "user" + word(s.users), rounds: rounds, shopsUsed: nodes[:2], lines: map[string][]int{}}
	if slices.ContainsFunc(slices.Concat(rounds...), func(s step) bool { return s.node == nodes[2] }) {
		v.shopsUsed = nodes
	}
	return v
}

func (v *visit) change(s step) { v.record(s, v.call(v.shops.carts[s.node], s)) }

func (v *visit) call(carts *client.Keyspace, s step) error {
	ctx, cancel := context.WithTimeout(v.story.t.Context(), patience)
	defer cancel()
	if s.isAdd() {
		return exercise.Add(ctx, carts, v.user, s.item())
	}
	return exercise.Remove(ctx, carts, v.user, s.item())
}

// withPause runs f in a new shop at a node, and pauses that shop at a chosen call. During the pause it checks the
// carts before and after meanwhile.
func (v *visit) withPause(node string, f func(*client.Keyspace) error, meanwhile func()) error {
	p, done := startProcess(v.story, node, at(v.shops.cluster, node), "carts"), make(chan error, 1)
	defer p.exit()
	p.listCalls = true
	hit := p.chooseCall(plan{faults: []fault{pause}}, func() {
		go func() { done <- f(p.keyspace) }()
		await(patience, func() bool { return p.isPaused() || len(done) > 0 })
	})
	if hit {
		v.check(node)
		meanwhile()
		v.shops.exchange([]*visit{v})
		for _, node := range v.shopsUsed {
			v.check(node)
		}
		p.resume(plan{})
	}
	return <-done
}

func (v *visit) describe(s step) string {
	if s.isAdd() {
		return fmt.Sprintf("Add(%s, %s)", v.user, s.item())
	}
	return fmt.Sprintf("Remove(%s, %s)", v.user, s.item())
}

// record notes a step that has returned err.
func (v *visit) record(s step, err error) {
	if s.isAdd() {
		v.adds = append(v.adds, add{s.item(), nodeSet{s.node: true}, nodeSet{}})
	} else {
		for _, a := range v.adds {
			if a.item == s.item() && a.seen[s.node] {
				a.removed[s.node] = true
			}
		}
	}
	v.lines[s.item()] = append(v.lines[s.item()], v.answered(s.node, v.describe(s), err))
}

// answered adds a call to the story and returns its line. It ends the test if the call has failed.
func (v *visit) answered(node, call string, err error) int {
	if err != nil {
		v.story.fail([]int{v.story.add(node, "%s fails: %v", call, err)}, "rule 1: the cart is not available at %s", node)
	}
	return v.story.add(node, "%s", call)
}

// check compares the cart that a shop shows with the rules.
func (v *visit) check(node string) {
	other := v.expected(node)
	if s := v.unfinished; s != nil {
		other = slices.DeleteFunc(other, func(item string) bool { return item == s.item() })
		if s.isAdd() {
			other = append(other, s.item())
		}
	}
	got, err := v.items(v.shops.carts[node])
	v.compare(node, got, err, other)
}

// expected returns the cart at a node after the changes that have returned.
func (v *visit) expected(node string) (want []string) {
	for _, a := range v.adds {
		if a.seen[node] && !a.removed[node] {
			want = append(want, a.item)
		}
	}
	slices.Sort(want)
	return slices.Compact(want)
}

func (v *visit) items(carts *client.Keyspace) ([]string, error) {
	ctx, cancel := context.WithTimeout(v.story.t.Context(), patience)
	defer cancel()
	return exercise.Items(ctx, carts, v.user)
}

// compare checks a result of Items. Each item must be as in the expected cart, or as in other, which differs from
// that by a concurrent change.
func (v *visit) compare(node string, got []string, err error, other []string) {
	want := v.expected(node)
	got = slices.Sorted(slices.Values(got))
	line := v.answered(node, fmt.Sprintf("Items(%s) = %v", v.user, got), err)
	fail := func(item, format string) {
		v.story.fail(append(v.lines[item], line), format+"; the cart at %s should be %v", item, node, want)
	}
	for _, item := range want {
		if !slices.Contains(got, item) && slices.Contains(other, item) {
			fail(item, "rules 2 and 4: %s is lost, although no Remove has seen one of its Adds")
		}
	}
	for i, item := range got {
		switch {
		case i > 0 && item == got[i-1]:
			fail(item, "%s is listed twice")
		case slices.Contains(want, item), slices.Contains(other, item):
		case v.lines[item] == nil:
			fail(item, "%q was never added to this cart")
		default:
			fail(item, "rule 3: %s is in the cart, although it was removed")
		}
	}
}
