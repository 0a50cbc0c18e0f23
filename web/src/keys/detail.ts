// The chosen key: its values, the buttons that change them, its replicas and its history.
import { duration, h, say } from "../dom";
import { count, fromBase64, visible } from "./bytes";
import * as editor from "./editor";
import { Follower } from "./follow";
import * as history from "./history";
import { Place, here } from "./place";
import * as replicas from "./replicas";
import { Format, drawPreview, drawValue, formatsOf } from "./value";

interface Detail {
  mode: string; conflict?: string; at: string; version: string; values: (string | null)[] | null; fields: string[] | null;
  ttls_ms: number[] | null; revision?: number; lease?: number; replicas: replicas.Replica[];
}

let followed = ""; // the keyspace and the key
let detail: Detail | undefined;
let values: Uint8Array[] = [], fields: string[] = []; // of detail.version
let chosenNode = "";
let chosenFormat: Format | undefined;
let writes = ""; // what the replicas held when the history was requested

const title = h("h2", { id: "key-name", tabindex: -1 });
const actions = h("div", { id: "key-actions", class: "buttons" });
const problem = h("p", { id: "key-problem", class: "error", role: "alert" });
const facts = h("p", { id: "key-facts", class: "soft" });
const formats = h("div", { id: "key-formats", role: "radiogroup", "aria-label": "Format of the value" });
const body = h("div", { id: "key-values" });
const found = h("div", { class: "content" }, h("div", { class: "bar-of-tools" }, facts, formats), body, replicas.element, history.element);
const chosen = h("div", { class: "content" }, h("div", { class: "bar-of-tools" }, title, actions), problem, found);
const hint = h("p", { class: "soft nothing" }, "Choose a key to see its value, replicas and history.");

export const element = h("div", { id: "key-detail", class: "pane" }, hint, chosen);

const follower = new Follower<Detail>("keys/get", () => {
  const { keyspace, key } = here();
  return { keyspace, key, at: chosenNode, known: detail?.version ?? "" };
}, (d) => {
  show(d);
  return 700 + size() / 256; // each request reads the whole key from every replica
}, (e) => {
  say(problem, e.text);
  forget();
});

const size = () => values.reduce((sum, v) => sum + v.length, 0);

// open follows the key that a place names.
export function open(place: Place): void {
  hint.hidden = place.key !== "";
  chosen.hidden = place.key === "";
  const id = JSON.stringify([place.keyspace, place.key]);
  if (id === followed) return;
  close();
  followed = id;
  say(title, `${place.keyspace}/${visible(place.key)}`);
  say(problem, "");
  if (place.key) follower.restart();
}

export function close(): void {
  followed = chosenNode = "";
  chosenFormat = undefined;
  follower.stop();
  editor.element.close();
  forget();
}

function forget(): void {
  detail = undefined;
  values = fields = [];
  writes = "";
  found.hidden = actions.hidden = true;
  history.close();
}

function show(d: Detail): void {
  const changed = d.version !== detail?.version || (d.at === "") !== (detail.at === "");
  detail = d;
  if (d.mode === "ap") chosenNode ||= d.at; // no replica is the newest, so the page stays with one
  if (changed) {
    values = (d.values ?? []).map(fromBase64);
    fields = d.fields ?? [];
    drawKey(d);
  }
  found.hidden = actions.hidden = false;
  say(problem, "");
  say(facts, factsOf(d).join(" · "));
  body.querySelectorAll(".ttl").forEach((el, i) => say(el, d.ttls_ms?.[i] ? `expires in ${duration(d.ttls_ms[i]!)}` : ""));
  replicas.draw(d.replicas, d.at, (node) => {
    chosenNode = d.mode === "cp" && node === chosenNode ? "" : node;
    follower.restart();
  });
  const own = d.replicas.find((r) => r.node === d.at);
  if (own) editor.follow({ version: d.version, at: d.at, drawn: own.preview.count > 0 ? drawPreview(own.preview) : [h("em", {}, "deleted")] });
  const at = d.mode === "ap" ? d.at : "";
  const held = JSON.stringify([at, d.version, d.replicas.map((r) => [r.state, r.revision, r.written])]);
  if (held !== writes) history.refresh(at);
  writes = held;
}

function factsOf(d: Detail): string[] {
  if (!d.at) return [];
  if (values.length === 0) return [`read from ${d.at}`];
  const ttls = d.ttls_ms ?? [0];
  return [
    ...(d.revision ? [`revision ${d.revision}`] : []),
    d.conflict === "set" ? count(values.length, "member") : d.conflict === "map" ? count(values.length, "field") : d.conflict === "counter" ? "counter" : count(size(), "byte"),
    ttls.includes(0) ? "no TTL" : `expires in ${duration(Math.max(...ttls))}`,
    ...(d.lease ? [`lease ${d.lease}`] : []),
    `read from ${d.at}`,
  ];
}

// button returns a button that opens the editor for the key as it is shown.
function button(text: string, attributes: object, edit: Pick<editor.Edit, "title" | "do" | "field" | "value">): HTMLElement {
  const click = () => {
    const { keyspace, key } = here(), d = detail!;
    editor.open({ ...edit, keyspace, key, conflict: d.conflict ?? "", version: d.version, at: d.at, done: () => {
      if (d.mode === "cp") chosenNode = "";
      follower.restart();
    } });
  };
  return h("button", { type: "button", ...attributes, click }, text);
}

// drawKey draws the parts that depend on the values. The heading gets the focus if a part that had it is gone.
function drawKey(d: Detail): void {
  const focused = element.contains(document.activeElement) ? document.activeElement!.id : undefined;
  const remove = button("Delete", { id: "key-delete" }, { title: "Delete", do: "delete" });
  actions.replaceChildren(...(!d.at ? [] : values.length > 0 ? [mainButton(d), remove] : [mainButton(d)]));
  const suitable = d.conflict === "set" || d.conflict === "counter" ? [] : values.map(formatsOf);
  const offered = (["JSON", "text", "hex"] as const).filter((f) => suitable.some((list) => list.includes(f)));
  const format = offered.find((f) => f === chosenFormat) ?? offered[0] ?? "text";
  formats.replaceChildren(...offered.map((f) => h("label", {}, h("input", { type: "radio", name: "key-format", id: `key-as-${f}`, checked: f === format, change: () => {
    chosenFormat = f;
    drawValues(d, f);
  } }), f)));
  drawValues(d, format);
  if (focused !== undefined && !element.contains(document.activeElement)) (document.getElementById(focused) ?? title).focus();
}

function mainButton(d: Detail): HTMLElement {
  const main = { id: "key-edit", class: "main" };
  if (d.conflict === "counter") return button("Add", main, { title: "Add to", do: "increment" });
  if (d.conflict === "set") return button("Add a member", main, { title: "Add a member to", do: "put" });
  if (d.conflict === "map") return button("Put a field", main, { title: "Put a field of", do: "put" });
  if (values.length > 1) return button("Merge", main, { title: `Replace the ${values.length} siblings of`, do: "put", value: joined() });
  return values.length === 1 ? button("Edit", main, { title: "Edit", do: "put", value: values[0] }) : button("Create", main, { title: "Create", do: "put" });
}

// joined returns all values, one in each line.
function joined(): Uint8Array {
  const all = new Uint8Array(size() + values.length - 1).fill("\n".charCodeAt(0));
  let at = 0;
  for (const v of values) {
    all.set(v, at);
    at += v.length + 1;
  }
  return all;
}

function drawValues(d: Detail, format: Format): void {
  if (values.length === 0) return body.replaceChildren(h("p", { class: "nothing" }, d.at ? "There is no such key." : "No replica is responding."));
  if (values.length === 1 && d.conflict !== "set" && d.conflict !== "map") return body.replaceChildren(drawValue(values[0]!, format));
  const rows = h("ul", { tabindex: 0, "aria-label": "Values" }, ...values.map((value, i) => drawRow(d, value, i, format)));
  const conflict = `Conflict: ${values.length} siblings. Their writers did not see each other's values. Keep one, or merge them.`;
  body.replaceChildren(...(d.conflict === "siblings" ? [h("p", { class: "partial" }, conflict), rows] : [rows]));
}

// drawRow draws a sibling, a member of a set or a field of a map.
function drawRow(d: Detail, value: Uint8Array, i: number, format: Format): HTMLElement {
  const row = (name: Node[], ...buttons: HTMLElement[]) => h("li", {}, h("div", {}, ...name), h("small", { class: "ttl" }), ...buttons);
  if (d.conflict === "siblings") {
    return row([drawValue(value, format)], button("Keep this", { class: "keep-sibling" }, { title: `Keep one of the ${values.length} siblings of`, do: "put", value }));
  }
  const field = fields[i] ?? new TextDecoder("utf-8", { ignoreBOM: true }).decode(value), name = visible(field);
  const remove = button("Remove", { class: "quiet remove-field", "aria-label": `Remove ${name}` }, { title: `Remove ${name} from`, do: "delete", field });
  if (d.conflict === "set") return row([h("code", {}, name)], remove);
  const edit = button("Edit", { class: "quiet edit-field", "aria-label": `Edit ${name}` }, { title: `Edit ${name} of`, do: "put", field, value });
  return row([h("code", {}, name), drawValue(value, format)], edit, remove);
}

// The button that opened the editor is gone if the key has changed.
editor.element.addEventListener("close", () => {
  if (!chosen.hidden && (document.activeElement === document.body || editor.element.contains(document.activeElement))) title.focus();
});
