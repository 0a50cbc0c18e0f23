// The dialog that writes or deletes a key, unless the key has changed since the user saw it.
import { Failure, Refused, ask } from "../api";
import { h, say } from "../dom";
import { fromHex, fromText, toBase64, toHex, toText, visible } from "./bytes";

// Edit describes what the dialog does.
export interface Edit {
  title: string;
  do: "put" | "delete" | "increment";
  keyspace: string;
  conflict: string; // the policy of an ap keyspace; "" on cp
  key: string;
  isNew?: boolean; // the user types the key
  field?: string; // of a set or a map; the user types it if it is missing in a put
  value?: Uint8Array;
  version: string; // that the user has seen
  at: string; // the node at which the user has seen it
  done(key: string): void;
}

// Current is the key as it is after a refusal.
export interface Current { version: string; at: string; drawn: HTMLElement[] }

const maxEdited = 64 << 10; // bytes; a text area with 100,000 lines blocks the browser for minutes

let edit: Edit | undefined;
let tooLarge = false; // the value is not in the text area
let current: Current | undefined;
let refused = false; // because the key has changed
let sending = false;

const input = (id: string) => h("input", { id, autocomplete: "off", spellcheck: "false" });
const title = h("h2", { id: "edit-title" });
const key = input("edit-key"), field = input("edit-field"), amount = input("edit-amount");
const text = h("textarea", { id: "edit-value", rows: 8, spellcheck: "false" });
const hex = h("input", { id: "edit-hex", type: "checkbox", change: convert });
const fieldName = h("span");
const rows = {
  key: h("label", {}, "Key", key), field: h("label", {}, fieldName, field), amount: h("label", {}, "Amount to add, which may be negative", amount),
  value: h("label", {}, "Value", text), hex: h("label", { class: "check" }, hex, "as hex"),
};
const promise = h("p", { id: "edit-promise", class: "soft" });
const problem = h("p", { id: "edit-problem", class: "error", role: "alert" });
const now = h("div", { id: "edit-now" });
const save = h("button", { id: "edit-save", type: "submit", class: "main" });
const override = h("button", { id: "edit-override", type: "button", click: () => void send(current) });
const cancel = h("button", { id: "edit-cancel", type: "button", click: () => element.close() }, "Cancel");

export const element: HTMLDialogElement = h("dialog", { id: "edit", "aria-labelledby": "edit-title" },
  h("form", { submit: submit }, title, ...Object.values(rows), promise, problem, now, h("div", { class: "buttons" }, save, override, cancel)));

text.addEventListener("keydown", (e) => {
  if (e.key === "Enter" && (e.ctrlKey || e.metaKey)) submit(e);
});

export function open(e: Edit): void {
  edit = e;
  refused = sending = false;
  tooLarge = e.do === "put" && (e.value?.length ?? 0) > maxEdited;
  const hasFields = e.conflict === "set" || e.conflict === "map";
  rows.key.hidden = !e.isNew;
  rows.field.hidden = !(hasFields && e.do === "put" && e.field === undefined);
  rows.amount.hidden = e.do !== "increment";
  rows.value.hidden = rows.hex.hidden = e.do !== "put" || e.conflict === "set" || tooLarge;
  key.value = e.key;
  field.value = "";
  amount.value = "1";
  fill(e.value && !tooLarge ? e.value : new Uint8Array(), false);
  say(title, e.isNew ? `${e.title} in ${e.keyspace}` : `${e.title} ${e.keyspace}/${visible(e.key)}`);
  say(fieldName, e.conflict === "set" ? "Member" : "Field");
  say(promise, tooLarge ? "The web UI edits values of up to 64 KiB. Use kvctl get --file and kvctl put --file for this one." : promiseOf(e));
  say(save, e.do === "delete" ? "Delete" : "Save");
  say(override, e.do === "delete" ? "Delete this too" : "Replace this with mine");
  say(problem, "");
  draw();
  element.showModal();
  if (e.do === "delete") cancel.focus();
}

// follow tells the dialog how the chosen key is now.
export function follow(c: Current): void {
  current = c;
  if (element.open) draw();
}

function promiseOf(e: Edit): string {
  if (e.do === "increment") return "The amount is added to the counter's current value.";
  const unchanged = e.isNew ? "does not exist" : "has not changed since you opened this dialog";
  const ttl = e.do === "put" && !e.isNew ? " Its TTL or lease is preserved." : "";
  if (!e.conflict) return `The change is applied only if the key ${unchanged}.${ttl}`;
  const others = e.conflict === "siblings" ? "stays as a sibling"
    : e.do === "delete" ? "may stay" : e.conflict === "set" ? "is merged with yours" : "is not detected, and the later one wins";
  return `An ap keyspace has no conditional writes. The web UI first checks at ${e.at || "one replica"} that the key ${unchanged}. A write that this check does not see ${others}.${ttl}`;
}

// fill puts a value into the text area. It uses hex for what a text area would change, such as a carriage return.
function fill(value: Uint8Array, asHex: boolean): void {
  const plain = toText(value);
  hex.checked = asHex || plain === undefined || plain.includes("\r");
  text.value = hex.checked ? toHex(value) : plain!;
}

const badHex = "Hex input requires pairs of the digits 0 to 9 and a to f.";

// convert shows the same bytes in the format that the user has just chosen.
function convert(): void {
  const wanted = hex.checked, value = wanted ? fromText(text.value) : fromHex(text.value);
  if (value) fill(value, wanted);
  else hex.checked = true;
  say(problem, !value ? badHex : hex.checked !== wanted ? "These bytes cannot be edited as text." : "");
}

// draw shows, after a refusal, the value that the user would replace.
function draw(): void {
  const offered = refused && current !== undefined && current.version !== edit?.version;
  now.hidden = override.hidden = !offered;
  save.hidden = offered || tooLarge;
  const content = h("div", {}, h("strong", {}, "The key is now:"), ...(offered ? current!.drawn : []));
  if (!content.isEqualNode(now.firstChild)) now.replaceChildren(content);
}

function submit(e: Event): void {
  e.preventDefault();
  void send(edit);
}

// send does the edit if the key still has the version of seen.
async function send(seen?: { version: string; at: string }): Promise<void> {
  const e = edit;
  if (!e || !seen || sending || tooLarge) return;
  const value = e.do === "increment" ? fromText(amount.value.trim()) : rows.value.hidden ? new Uint8Array() : hex.checked ? fromHex(text.value) : fromText(text.value);
  if (!value) return say(problem, badHex);
  const name = e.isNew ? key.value : e.key;
  const request = { do: e.do, keyspace: e.keyspace, key: name, field: e.field ?? field.value, value: toBase64(value), version: seen.version, at: seen.at };
  sending = true;
  say(problem, "");
  save.ariaDisabled = override.ariaDisabled = "true";
  const failure = await ask<{ error?: Failure }>("keys/edit", request).then((reply) => reply.error, (r: Refused) => r.failure);
  save.ariaDisabled = override.ariaDisabled = null;
  if (edit !== e) return; // the user has opened another dialog
  sending = false;
  if (!failure) {
    element.close();
    return e.done(name);
  }
  refused = failure.code === "Conflict" && !e.isNew;
  say(problem, explain(e, failure));
  if (!element.open && !element.closest("[hidden]")) element.showModal(); // the user has closed it too early
  if (refused) (rows.value.hidden ? cancel : text).focus(); // Save disappears, and a second Enter must not overwrite
  draw();
}

function explain(e: Edit, f: Failure): string {
  if (f.code === "Conflict") return e.isNew ? "Nothing was written: this key already exists." : "Nothing was written: another client has changed the key.";
  return `${f.maybe_applied ? "The write may have been applied" : "Not saved"}: ${new Refused(f).text}`;
}
