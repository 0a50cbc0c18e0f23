// One page of the keys and folders below a prefix.
import { each, h, say, set } from "../dom";
import { visible } from "./bytes";
import { Follower } from "./follow";
import { Place, folderOf, here, href } from "./place";

interface Entry { key: string; folder?: boolean }
interface Listing { entries: Entry[]; more: boolean; stale: boolean; granted: boolean; from?: string[]; digest: string; took_ms: number }

let shown: Listing | undefined;
let listed = ""; // the keyspace, prefix and page that are followed
let step: { from: string; to: string } | undefined; // the link to the next page
const pageBefore = new Map<string, string>(); // of the pages of this prefix that the user has turned to

const path = h("nav", { id: "key-path", "aria-label": "Folders" });
const filter = h("input", { id: "key-prefix", type: "search", placeholder: "Keys that begin with…", "aria-label": "Prefix of keys", autocomplete: "off", spellcheck: "false" });
const note = h("p", { id: "key-list-note", class: "soft", role: "status" });
const list = h("ul", { id: "key-list", tabindex: -1, "aria-label": "Keys and folders", keydown: (e) => move(e as KeyboardEvent) });
const previous = h("a", { id: "key-previous", class: "button" }, "← Previous"), next = h("a", { id: "key-next", class: "button" }, "Next →");

export const tools = h("div", { class: "bar-of-tools" }, path);
export const element = h("div", { id: "key-folder", class: "pane" }, tools, filter, note, list, h("div", { class: "pages" }, previous, next));

const follower = new Follower<Listing>("keys/list", () => {
  const { keyspace, prefix, after } = here();
  return { keyspace, prefix, after, known: shown?.digest ?? "" };
}, (l) => {
  shown = l;
  draw();
  return Math.max(500, 4 * l.took_ms);
}, (e) => {
  shown = undefined;
  draw();
  note.className = "error";
  say(note, e.text);
});

filter.addEventListener("input", () => location.replace(href({ prefix: filter.value, after: "" })));
filter.addEventListener("keydown", (e) => {
  if (e.key !== "ArrowDown" && e.key !== "Enter") return;
  e.preventDefault();
  list.querySelector("a")?.focus();
});
next.addEventListener("click", () => step && pageBefore.set(step.to, step.from));

// open follows the page that a place names.
export function open(place: Place): void {
  const page = JSON.stringify([place.keyspace, place.prefix, place.after]);
  if (page !== listed) {
    if (element.contains(document.activeElement) && document.activeElement !== filter) list.focus(); // the link that has the focus disappears
    if (place.after === "") pageBefore.clear();
    if (filter.value !== place.prefix) filter.value = place.prefix;
    listed = page;
    shown = undefined;
    follower.restart();
  }
  draw();
}

export function close(): void {
  listed = "";
  follower.stop();
}

function draw(): void {
  const place = here(), folder = folderOf(place.prefix), entries = shown?.entries ?? [];
  drawPath(place.keyspace, folder);
  const current = entries.find((e) => !e.folder && e.key === place.key), tabStop = current ?? entries[0];
  const hadFocus = list.contains(document.activeElement);
  each(list, entries, (e) => e.key, (e) => h("li", {}, h("a", { class: e.folder ? "folder" : "key" }, nameOf(e, folder))), (li, e) => {
    const a = li.firstElementChild!;
    set(a, "href", href(e.folder ? { prefix: e.key, after: "" } : { key: e.key }));
    set(a, "aria-current", String(e === current));
    set(a, "tabindex", e === tabStop ? "0" : "-1"); // the arrow keys reach the others
  });
  if (hadFocus && !list.querySelector(":focus")) (list.querySelector("a") ?? list).focus();
  step = shown?.more ? { from: place.after, to: entries.at(-1)!.key } : undefined;
  next.hidden = !step;
  previous.hidden = place.after === "";
  set(next, "href", href({ after: step?.to ?? "" }));
  set(previous, "href", href({ after: pageBefore.get(place.after) ?? "" }));
  say(previous, pageBefore.has(place.after) ? "← Previous" : "← First page");
  note.className = "soft";
  say(note, `${sourceOf(shown?.from ?? [])} ${noteOf(place)}`.trim());
}

// nameOf returns an entry without its folder. A granted prefix need not end with a slash, and a key may.
function nameOf(e: Entry, folder: string): string {
  return visible(e.key.slice(folder.length) || e.key) + (e.folder && !e.key.endsWith("/") ? "…" : "");
}

function sourceOf(nodes: string[]): string {
  return nodes.length === 0 ? "" : `From the ${nodes.length === 1 ? "replica" : "replicas"} on ${nodes.join(", ")}.`;
}

function noteOf(place: Place): string {
  if (!shown) return "Reading…";
  if (shown.granted) return "You have permission to read keys with these prefixes.";
  if (shown.stale) return "Too few replicas are responding, so this list may be out of date.";
  if (shown.entries.length > 0) return "";
  return place.after ? "There are no more keys." : place.prefix ? "No key begins with this prefix." : "This keyspace has no keys yet.";
}

function drawPath(keyspace: string, folder: string): void {
  const prefixes = ["", ...Array.from(folder.matchAll(/\//g), (slash) => folder.slice(0, slash.index! + 1))];
  each(path, prefixes, (prefix) => prefix, () => h("a"), (a, prefix) => {
    say(a, prefix ? visible(prefix.slice(folderOf(prefix.slice(0, -1)).length)) : `${keyspace}/`);
    set(a, "href", href({ prefix, after: "" }));
  });
}

// move handles the arrow keys, Home and End. The left arrow opens the folder above.
function move(e: KeyboardEvent): void {
  if (e.altKey || e.ctrlKey || e.metaKey) return;
  const links = Array.from(list.querySelectorAll("a")), at = links.indexOf(document.activeElement as HTMLAnchorElement);
  const to = { ArrowDown: at + 1, ArrowUp: at - 1, Home: 0, End: links.length - 1 }[e.key];
  if (to !== undefined) (to < 0 ? filter : links[to])?.focus();
  else if (e.key === "ArrowRight") links[at]?.click();
  else if (e.key === "ArrowLeft") location.hash = href({ prefix: folderOf(here().prefix.slice(0, -1)), after: "" });
  else return;
  e.preventDefault();
}
