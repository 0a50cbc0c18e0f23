package browser

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/webui/webuitest"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// writer returns a keyspace for writes that do not come from the page.
func writer(t *testing.T, w *webuitest.Cluster, keyspace string) *client.Keyspace {
	t.Helper()
	c, err := w.Client(t.Context(), "n1")
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace(keyspace)
}

func put(t *testing.T, k *client.Keyspace, key, value string, opts ...client.Option) {
	t.Helper()
	_, err := k.Put(t.Context(), key, []byte(value), append(opts, client.WithTimeout(30*time.Second))...)
	must(t, err)
}

// openEntry moves to an entry of the list with the arrow keys, and opens it.
func (p *tab) openEntry(name string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf(`[...document.querySelectorAll("#key-list a")].some((a) => a.textContent === %q)`, name))
	p.press("#key-list a", kb.Home)
	for i := 0; i < 100 && evaluate[string](p, `document.activeElement.textContent`) != name; i++ {
		p.keys(kb.ArrowDown)
	}
	p.keys("\r")
}

// typeValue replaces the value in the open dialog.
func (p *tab) typeValue(value string) {
	p.t.Helper()
	p.focus("#edit[open] #edit-value")
	evaluate[bool](p, `(document.activeElement.select(), true)`)
	p.keys(value)
}

// save presses a button of the dialog, and waits until the dialog has closed.
func (p *tab) save(button string) {
	p.t.Helper()
	p.press(button, "\r")
	p.waitFor(`!document.querySelector("#edit").open`)
}

func TestKeyIsFoundComparedAndEditedByKeyboard(t *testing.T) {
	ctx, w := browser(t), webuitest.Demo(t)
	lead(t, w, "orders", "n1")
	orders := writer(t, w, "orders")
	order := func(status string) string { return fmt.Sprintf(`{"status":%q,"items":2,"total":34.50}`, status) }
	for _, key := range []string{"config", "eu/de/1001", "eu/de/1003", "eu/de/returns/17", "eu/fr/2001", "us/3001"} {
		put(t, orders, key, order("open"))
	}
	p := openView(t, ctx, w.Addr, "", wideWindow)
	p.press("#to-keys", "\r")
	p.waitText("#key-list", "us/")
	p.checkScreen("keys-1-folders")

	p.openEntry("eu/")
	p.openEntry("de/")
	p.waitText("#key-list", "1003")
	put(t, orders, "eu/de/1002", order("open"), client.WithTTL(48*time.Hour))
	p.openEntry("1002")
	p.waitText("#key-values", `  "total": 34.50`)
	p.waitText("#key-agreement", "All 5 are in sync.")
	p.waitText("#key-reach", "is complete")
	p.checkScreen("keys-2-found")

	w.MustPost(t, "links", `{"do":"isolate","what":"n5"}`)
	put(t, orders, "eu/de/1002", order("paid"), client.KeepTTL())
	p.waitFor(`document.querySelector("#key-agreement").textContent === "n5 is behind."`)
	p.waitText(`#key-replicas [data-state="behind"]`, `"open"`)
	p.waitText("#key-values", `"paid"`)
	p.waitText("#key-changes", `"paid"`)
	p.waitText("#keys-faults", "n5")
	p.checkInWindow("#key-replicas, #key-reach")
	p.checkScreen("keys-3-behind")
	p.picture("keys", "#views")

	p.press("#key-edit", "\r")
	p.typeValue(order("packed"))
	p.checkScreen("keys-4-edit")
	p.save("#edit-save")
	p.waitText("#key-values", `"packed"`)
	p.waitText("#key-facts", "expires in 48")

	p.press("#key-edit", "\r")
	p.typeValue(order("shipped"))
	put(t, orders, "eu/de/1002", order("canceled"))
	p.waitText("#key-values", `"canceled"`) // the page follows, but the dialog keeps the version with which it opened
	p.press("#edit-save", "\r")
	p.waitText("#edit-problem", "another client has changed the key")
	p.waitText("#edit-now", `"canceled"`)
	p.checkScreen("keys-5-refused")
	if item, err := orders.Get(t.Context(), "eu/de/1002"); err != nil || string(item.Value) != order("canceled") {
		t.Errorf("after the refusal the key has %q, %v", item.Value, err)
	}
	p.save("#edit-override")
	p.waitText("#key-values", `"shipped"`)

	w.MustPost(t, "links", `{"do":"heal"}`)
	must(t, w.Kill(t.Context(), "n4"))
	p.waitFor(`document.querySelector("#key-agreement").textContent.startsWith("n4 cannot be reached")`)
	p.checkScreen("keys-6-unreachable")
	p.press("#key-delete", "\r")
	p.save("#edit-save")
	p.waitFor(`!document.querySelector("#key-list").textContent.includes("1002")`)
	p.waitText("#key-changes", "deleted")
	p.checkNoErrors()
}

func TestHistoryFollowsTheChosenReplica(t *testing.T) {
	linktest.Long(t)
	ctx, w := browser(t), webuitest.Demo(t)
	carts := writer(t, w, "carts")
	put(t, carts, "ada", "milk", client.WithW(store.WAll))
	w.MustPost(t, "links", `{"do":"isolate","what":"n1"}`)
	put(t, carts, "ada", "tea", client.Blind())
	p := openView(t, ctx, w.Addr, "#keys/keyspace=carts&key=ada", wideWindow)
	p.waitText("#key-list-note", "From the replica")
	p.waitText("#key-reach", "From the replica on n1. The history may be incomplete")
	p.waitText("#key-changes", "tea")
	p.checkScreen("keys-partition")
	p.press("#key-replicas button:nth-child(2)", "\r")
	p.waitText("#key-reach", "From the replica on n2. The history may be incomplete")
	p.waitFor(`document.querySelectorAll("#key-changes li").length === 1`)
	w.MustPost(t, "links", `{"do":"heal"}`)
	p.waitText("#key-reach", "From the replica on n2. The history is complete")
	p.checkNoErrors()
}

func TestOddKeysAndValuesStayAsTheyAre(t *testing.T) {
	linktest.Long(t)
	ctx, w := browser(t), webuitest.Demo(t)
	orders := writer(t, w, "orders")
	const markup = `<img src=x onerror=alert(1)>`
	cases := []struct{ key, name, value, shown string }{
		{markup, markup, markup, markup},
		{"a&key=b #%2F+", "a&key=b #%2F+", `{"n":12345678901234567890,"n":[ ],"s":"a, \"b\": {"}`, "12345678901234567890,\n  \"n\": [],\n  \"s\": \"a, \\\"b\\\": {\"\n}"},
		{"line\nend\u202e", `line\nend\u{202e}`, "\ufeffone\r\ntwo", "two"},
		{"binary", "binary", "\xff\x00A", "ff 00 41"},
		{"empty", "empty", "", "The value is empty."},
		{"large", "large", strings.Repeat("0123456\n", store.MaxValue/8), "Show all 1,048,576 bytes"},
	}
	for _, c := range cases {
		put(t, orders, c.key, c.value)
	}
	p := openView(t, ctx, w.Addr, "#keys", wideWindow)
	for i, c := range cases {
		p.openEntry(c.name)
		p.waitText("#key-name", c.name)
		p.waitFor(`document.querySelector("#key-values").checkVisibility()`)
		p.waitText("#key-values", c.shown)
		p.checkScreen(fmt.Sprint("keys-odd-", i))
		p.press("#key-edit", "\r")
		if len(c.value) == store.MaxValue {
			p.waitText("#edit-promise", "kvctl put --file")
			p.waitFor(`!document.querySelector("#edit-save").checkVisibility()`)
			p.press("#edit-cancel", "\r")
			continue
		}
		p.save("#edit-save")
		if item, err := orders.Get(t.Context(), c.key); err != nil || string(item.Value) != c.value || item.Version != 2 {
			t.Errorf("%q was saved unchanged, and is %.80q in version %d, %v", c.key, item.Value, item.Version, err)
		}
	}
	for i := range 120 {
		put(t, orders, fmt.Sprintf("many%03d", i), "")
	}
	p.fill("#key-prefix", "many")
	p.waitFor(`document.querySelector("#key-list a")?.textContent === "many000" && !document.querySelector("#key-next").hidden`)
	p.press("#key-next", "\r")
	p.waitFor(`document.querySelectorAll("#key-list a").length === 20 && document.activeElement.textContent === "many100"`)
	p.press("#key-previous", "\r")
	p.waitFor(`document.querySelectorAll("#key-list a").length === 100`)
	p.checkNoErrors()
}

func TestSiblingsAndCollectionsAreEdited(t *testing.T) {
	linktest.Long(t)
	ctx, w := browser(t), webuitest.Demo(t)
	c, err := w.Client(t.Context(), "")
	must(t, err)
	defer c.Close()
	for _, policy := range []store.Policy{store.Counter, store.Map, store.Set} {
		_, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: policy.String(), Mode: store.AP, Policy: policy, Replicas: 3, Groups: 2})
		must(t, err)
	}
	for _, value := range []string{"milk", "bread"} {
		put(t, writer(t, w, "carts"), "ada", value, client.Blind(), client.WithW(store.WAll))
	}
	p := openView(t, ctx, w.Addr, "#keys/keyspace=carts&key=ada", window{1280, 720, "dark"})
	p.waitText("#key-values", "Conflict: 2 siblings")
	p.checkScreen("keys-siblings")
	p.press(".keep-sibling", "\r")
	p.waitText("#edit-promise", "stays as a sibling")
	p.checkScreen("keys-siblings-edit")
	p.save("#edit-save")
	p.waitFor(`["milk", "bread"].includes(document.querySelector("#key-values").textContent)`)

	for _, c := range []struct{ keyspace, typed, shown string }{{"counter", "k\t-7", "-7"}, {"set", "k\tred", "red"}, {"map", "k\tcolor\tblue", "colorblue"}} {
		p.press(fmt.Sprintf(`#keyspaces a[href$="=%s"]`, c.keyspace), "\r")
		p.waitText("#key-list-note", "no keys yet")
		p.press("#key-new", "\r")
		p.keys(c.typed)
		p.save("#edit-save")
		p.waitText("#key-values", c.shown)
		p.waitText("#key-list", "k")
		p.waitText("#key-changes", "written")
		p.checkScreen("keys-" + c.keyspace)
	}
	p.Resize(narrowWindow.width, narrowWindow.height)
	p.checkView("keys-map")
	p.press(".remove-field", "\r")
	p.save("#edit-save")
	p.waitText("#key-values", "There is no such key.")
	p.checkNoErrors()
	must(t, c.DeleteKeyspace(t.Context(), "map"))
	p.waitText("#key-problem", "there is no keyspace map")
	p.waitText("#key-list-note", "there is no keyspace map")
}
