package clustertest

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/testing/alloctest"
	"github.com/dialkv/dialkv/store"
)

// generated is a request, and what it may cost.
type generated struct {
	method, path, body string
	status             int
	// elements counts its comparisons and steps, and loaded the bytes of the stored values that it needs, or of the text that its error is about.
	elements, loaded int
}

// allowed returns how many bytes the frontend, the client and the replica may allocate for the request together.
func (g generated) allowed() int {
	return 1<<20 + 8<<10*g.elements + 5*len(g.body) + 14*g.loaded
}

// largeKeys have values of store.MaxValue bytes, of each kind that JSON encodes differently.
var largeKeys = map[string]string{"text": "v", "control": "\x01", "binary": "\xff"}

// generators return requests at and beyond the limits.
var generators = []func(r *rand.Rand) generated{
	func(r *rand.Rand) generated { // a list of a transaction
		field, element := pick(r, "then", "else"), `{"op":"get","key":"absent"}`
		if r.IntN(3) == 0 {
			field, element = "if", `{"key":"absent","target":"version","relation":"=","number":0}`
		}
		n := store.MaxTxnSteps + r.IntN(2)
		g := generated{method: "POST", path: "/orders/txn", body: listOf(field, element, n), status: http.StatusOK, elements: n}
		if n > store.MaxTxnSteps {
			g.status = http.StatusRequestEntityTooLarge
		}
		return g
	},
	func(r *rand.Rand) generated { // a list of many short elements
		body := listOf(pick(r, "if", "then", "else"), "{}", 100_000+r.IntN(1_900_000))
		return generated{method: "POST", path: "/orders/txn", body: body, status: http.StatusRequestEntityTooLarge}
	},
	func(r *rand.Rand) generated { // text that an error could repeat
		long := strings.Repeat(pick(r, "a", "\x7f", "é"), 1<<19+r.IntN(1<<19))
		form := pick(r,
			[2]string{"", `{"name":"a","mode":"ap","w":"%s"}`}, [2]string{"", `{"name":"a","mode":"ap","conflict":"%s"}`},
			[2]string{"", `{"name":"a","mode":"ap","durability":"%s"}`}, [2]string{"/orders/txn", `{"then":[{"op":"%s"}]}`},
			[2]string{"/orders/txn", `{"%s":1}`})
		return generated{method: "POST", path: form[0], body: fmt.Sprintf(form[1], long), status: http.StatusBadRequest, loaded: len(long)}
	},
	func(r *rand.Rand) generated { // gets of large values
		var steps []string
		for range 1 + r.IntN(3) {
			steps = append(steps, fmt.Sprintf(`{"op":"get","key":%q}`, pickKey(r)))
		}
		body := `{"then":[` + strings.Join(steps, ",") + pick(r, "", `,{"op":"delete","key":"absent"}`) + `]}`
		return generated{method: "POST", path: "/orders/txn", body: body, status: http.StatusOK, loaded: len(steps) * store.MaxValue}
	},
	func(r *rand.Rand) generated { // a failed condition, whose response has the value
		return generated{method: "POST", path: "/orders/keys/" + pickKey(r), body: `{"cas":{"expect":"","value":""}}`, status: http.StatusConflict, loaded: store.MaxValue}
	},
	func(r *rand.Rand) generated { // a get or a page
		path := pick(r, "/orders", "/carts") + pick(r, "/keys/", "/keys?prefix=") + pickKey(r)
		return generated{method: "GET", path: path, status: http.StatusOK, loaded: store.MaxValue}
	},
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func pickKey(r *rand.Rand) string { return pick(r, "text", "control", "binary") }

func listOf(field, element string, n int) string {
	return `{"` + field + `":[` + element + strings.Repeat(","+element, n-1) + `]}`
}

// discarded is a response that keeps only its status and its length.
type discarded struct {
	*httptest.ResponseRecorder
	length int
}

func (d *discarded) Write(b []byte) (int, error) {
	d.length += len(b)
	return len(b), nil
}

// serveWithin serves a request on a connection of its own, and returns the response and the bytes that were allocated.
func serveWithin(t *testing.T, h http.Handler, memory *budget.Budget, g generated) (response *discarded, allocated int) {
	r := httptest.NewRequestWithContext(gateway.WithConn(t.Context(), idleConn{}, memory), g.method, "http://localhost/v1/keyspaces"+g.path, strings.NewReader(g.body))
	r.Header.Set("Content-Type", "application/json")
	response = &discarded{ResponseRecorder: httptest.NewRecorder()}
	return response, alloctest.Bytes(func() { h.ServeHTTP(response, r) })
}

// idleConn is a connection that has only an address.
type idleConn struct{ net.Conn }

func (idleConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

// startWithLargeKeys returns the API of a cluster whose keyspaces orders (cp) and carts (ap) have largeKeys.
func startWithLargeKeys(t *testing.T) http.Handler {
	c := clienttest.Start(t, clienttest.Config{Nodes: 1})
	for name, mode := range map[string]store.Mode{"orders": store.CP, "carts": store.AP} {
		c.Create(clienttest.Keyspace{Name: name, Mode: mode})
		for key, char := range largeKeys {
			if _, err := c.Client().Keyspace(name).Put(t.Context(), key, []byte(strings.Repeat(char, store.MaxValue))); err != nil {
				t.Fatal(err)
			}
		}
	}
	time.Sleep(time.Minute) // the engine has finished its work
	return handlerOf(c.Client())
}

func TestGeneratedRequestsAllocateInProportionToTheirData(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		h, memory := startWithLargeKeys(t), budget.New(48<<20, time.Hour)
		for seed := range 6 * len(generators) {
			g := generators[seed%len(generators)](rand.New(rand.NewPCG(uint64(seed), 0)))
			response, allocated := serveWithin(t, h, memory, g)
			name := fmt.Sprintf("seed %d: %s %s %.60q", seed, g.method, g.path, g.body)
			if response.Code != g.status || response.Header().Get("Content-Length") != fmt.Sprint(response.length) {
				t.Errorf("%s has the status %d, %d bytes and %v, want %d", name, response.Code, response.length, response.Header(), g.status)
			}
			if allocated > g.allowed() || memory.Used() != 0 {
				t.Errorf("%s allocated %d bytes of %d, and %d are still charged", name, allocated, g.allowed(), memory.Used())
			}
		}
	})
}

func TestOnlyWritesHaveAnUnknownOutcomeWithoutMemory(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		h, memory := startWithLargeKeys(t), budget.New(4<<20, time.Hour)
		const get = `{"op":"get","key":"text"}`
		for _, c := range []struct {
			path, body string
			full       time.Duration
			status     int
		}{
			{"/orders/txn", `{"then":[` + get + `]}`, time.Second, http.StatusOK},
			{"/orders/txn", `{"then":[` + get + `]}`, time.Minute, http.StatusServiceUnavailable},
			{"/orders/keys/text", `{"cas":{"expect":"","value":""}}`, time.Second, http.StatusServiceUnavailable},
			{"/orders/txn", `{"then":[` + get + `,{"op":"delete","key":"a"}]}`, time.Second, http.StatusGatewayTimeout},
		} {
			others := memory.Open(func() bool { return false })
			others.Add(6 << 20)
			time.AfterFunc(c.full, others.Close)
			if response, _ := serveWithin(t, h, memory, generated{method: "POST", path: c.path, body: c.body}); response.Code != c.status {
				t.Errorf("%s with full buffers for %v has the status %d, want %d", c.body, c.full, response.Code, c.status)
			}
			time.Sleep(c.full)
		}
	})
}

// The watch reads ahead only as far as there is memory, and continues when its client does.
func TestWatchThatIsBehindStaysWithinTheMemory(t *testing.T) {
	const changes, size = 12, 300_000
	memory := budget.New(8<<20, time.Hour)
	overNarrowPipes(t, memory, func(t *testing.T, l *bufconn.Listener) {
		for i := range changes {
			value := strings.Repeat(string(rune('a'+i)), size)
			if status := upload(t, l, fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", putHead, size, value), 1e9); status != http.StatusOK {
				t.Fatalf("the put has the status %d", status)
			}
		}
		conn, err := l.DialContext(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, "GET /v1/keyspaces/orders/watch?from=1 HTTP/1.1\r\nHost: localhost\r\n\r\n")
		time.Sleep(20 * time.Second)
		if used := memory.Used(); used < 3*size || used > 3<<20 {
			t.Errorf("%d bytes are charged for the changes that wait", used)
		}
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		lines := bufio.NewReader(response.Body)
		for i := 0; i < changes; {
			line, err := lines.ReadString('\n')
			switch {
			case err != nil, strings.HasPrefix(line, "event: problem"):
				rest, _ := io.ReadAll(lines)
				t.Fatalf("after %d changes: %v, %.300s", i, err, rest)
			case len(line) < size:
			case !strings.Contains(line, strings.Repeat(string(rune('a'+i)), size)):
				t.Fatalf("change %d is %.200s", i, line)
			default:
				i++
			}
		}
	})
}

func TestPagesOfSeveralGroupsHaveEachKeyOnce(t *testing.T) {
	a := start(t, 1)
	r := rand.New(rand.NewPCG(1, 2))
	var keys []string
	for i := range 30 {
		keys = append(keys, fmt.Sprintf("k%02d", i))
		if got := a.at("n1", strings.Repeat("v", pick(r, 1, 1, 1, 400_000)), "PUT", "/keyspaces/many/keys/"+keys[i]); got.status != http.StatusOK {
			t.Fatal(got.text)
		}
	}
	for _, query := range []string{"limit=1000", "limit=4", "limit=1000&reverse=true", "limit=4&reverse=true"} {
		var got []string
		for page, more := "", true; more; more = page != "" {
			answer := a.at("n1", "", "GET", "/keyspaces/many/keys?"+query+"&page="+page)
			for _, item := range answer.Items {
				got = append(got, item.Key)
			}
			if len(answer.Items) == 0 || len(answer.text) > 3<<19 {
				t.Fatalf("%s: a page has %d bytes: %.200s", query, len(answer.text), answer.text)
			}
			page = answer.Next
		}
		if strings.Contains(query, "reverse") {
			slices.Reverse(got)
		}
		if !slices.Equal(got, keys) {
			t.Errorf("%s: got %v", query, got)
		}
	}
}
