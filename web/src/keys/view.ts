// The browser of keys: the keyspaces, a page of keys and folders, and the chosen key.
import { State } from "../api";
import { each, h, say, set } from "../dom";
import * as detail from "./detail";
import * as editor from "./editor";
import { Follower } from "./follow";
import * as list from "./list";
import { folderOf, here, href } from "./place";

interface Keyspace { name: string; mode: string; conflict?: string }

let keyspaces: Keyspace[] = [];
let isOpen = false;

const tabs = h("nav", { id: "keyspaces", "aria-label": "Keyspaces" });
const who = h("span", { id: "keys-user", class: "soft" });
const faults = h("p", { id: "keys-faults", class: "error" });
const problem = h("p", { id: "keys-problem", class: "error", role: "alert" });
const none = h("p", { id: "keys-none", class: "banner", hidden: true });
const panes = h("div", { class: "panes", hidden: true }, list.element, detail.element);

export const view = h("div", { id: "keys", class: "view", role: "main", hidden: true },
  h("div", { class: "top" }, h("h1", { tabindex: -1 }, "Keys"), tabs, faults, who), problem, none, panes, editor.element);

list.tools.append(h("button", { type: "button", id: "key-new", click: create }, "New key"));

const follower = new Follower<{ user: string; keyspaces: Keyspace[] }>("keys/keyspaces", () => ({}), (answer) => {
  keyspaces = answer.keyspaces.sort((a, b) => b.mode.localeCompare(a.mode)); // cp first, as in the console
  say(problem, "");
  say(who, answer.user && `as ${answer.user}`);
  none.hidden = keyspaces.length > 0;
  say(none, answer.user ? `${answer.user} has no read permission on any keyspace.` : "There are no keyspaces yet. Create one with: kvctl keyspace create NAME --mode cp");
  draw();
  return 2000;
}, (e) => say(problem, e.text));

// open shows the place that the URL names.
export function open(): void {
  if (!isOpen) follower.restart();
  isOpen = true;
  draw();
}

export function close(): void {
  isOpen = false;
  follower.stop();
  list.close();
  detail.close();
}

// show names the faults of links, which explain why replicas differ.
export function show(s: State): void {
  say(faults, s.net ? s.links : "");
}

function draw(): void {
  if (!here().keyspace && keyspaces[0]) history.replaceState(null, "", href({ keyspace: keyspaces[0].name }));
  const place = here();
  each(tabs, keyspaces, (k) => k.name, (k) => h("a", {}, h("strong", {}, k.name), " ", h("small")), (a, k) => {
    set(a, "href", href({ keyspace: k.name, prefix: "", after: "", key: "" }));
    set(a, "aria-current", String(k.name === place.keyspace));
    say(a.lastElementChild!, k.conflict ? `${k.mode}, ${k.conflict}` : k.mode);
  });
  panes.hidden = !place.keyspace;
  if (panes.hidden) return;
  list.open(place);
  detail.open(place);
}

function create(): void {
  const { keyspace, prefix } = here(), conflict = keyspaces.find((k) => k.name === keyspace)?.conflict ?? "";
  editor.open({
    title: "New key", do: conflict === "counter" ? "increment" : "put", keyspace, conflict, key: prefix, isNew: true, version: "", at: "",
    done: (key) => (location.hash = href({ key, prefix: folderOf(key), after: "" })),
  });
}
